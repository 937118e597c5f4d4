/* A library for LD_PRELOAD. It prints each write, sync and rename of a regular file or directory to standard error. */
#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

static void trace(const char *call, int file) {
    char link[32];
    char path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) > 0 && path[0] == '/') {
        dprintf(STDERR_FILENO, "%s\t%s\n", call, path);
    }
}

ssize_t write(int file, const void *bytes, size_t count) {
    trace("write", file);
    return syscall(SYS_write, file, bytes, count);
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
    trace("write", file);
    return syscall(SYS_pwrite64, file, bytes, count, offset);
}

int fsync(int file) {
    trace("sync", file);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    trace("sync", file);
    return syscall(SYS_fdatasync, file);
}

int rename(const char *from, const char *to) {
    dprintf(STDERR_FILENO, "rename\t%s\t%s\n", from, to);
    return syscall(SYS_rename, from, to);
}
