// The demo and some tests start their own program again. Linux cannot start a program for ARM, unless root registers qemu
// for the whole machine. So this library answers the question for the own program with the script that starts qemu.
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

// A child can be a program of the real machine, which cannot load this library.
__attribute__((constructor)) static void hide_from_children(void) { unsetenv("LD_PRELOAD"); }

ssize_t readlink(const char *path, char *target, size_t size) {
    const char *script = getenv("ARM_SCRIPT");
    if (!script || strcmp(path, "/proc/self/exe") != 0) return readlinkat(AT_FDCWD, path, target, size);
    size_t length = strnlen(script, size);
    memcpy(target, script, length);
    return length;
}
