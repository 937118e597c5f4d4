/* A library for LD_PRELOAD. If the file $HUNG_DISK exists, a flush writes a byte to that file and never returns. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int file) {
    int flag = open(getenv("HUNG_DISK"), O_WRONLY);
    if (flag >= 0 && write(flag, "1", 1) == 1) {
        for (;;) pause();
    }
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) { return fsync(file); }
