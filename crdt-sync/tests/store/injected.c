/*
 * A library for LD_PRELOAD that fails changes of files. In a folder named `fail-FIRST-COUNT`, it numbers the calls from 0, and
 * fails COUNT of them from FIRST on. The first failed write is torn, and creates the folder `hit`.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum outcome { WORKS, FAILS_FIRST, FAILS };

static enum outcome outcome_for_path(const char *path) {
    static char current[PATH_MAX];
    static long calls;
    const char *plan = strstr(path, "/fail-");
    long first;
    long count;
    if (plan == NULL || sscanf(plan, "/fail-%ld-%ld", &first, &count) != 2) {
        return WORKS;
    }
    char folder[PATH_MAX];
    snprintf(folder, sizeof folder, "%.*s", (int)(strchrnul(plan + 1, '/') - path), path);
    if (strcmp(folder, current) != 0) {
        strcpy(current, folder);
        calls = 0;
    }
    long call = calls++;
    if (call < first || call - first >= count) {
        return WORKS;
    }
    mkdir(strcat(folder, "/hit"), 0700);
    errno = ENOSPC;
    return call == first ? FAILS_FIRST : FAILS;
}

static enum outcome outcome_for_file(int file) {
    char link[32];
    char path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 ? outcome_for_path(path) : WORKS;
}

/* A disk writes a sector whole. redb relies on that for its header, and the journal does not. */
static size_t torn_length(off64_t offset, size_t count) {
    return offset == 0 && count <= 512 ? 0 : count / 2;
}

ssize_t write(int file, const void *bytes, size_t count) {
    enum outcome outcome = outcome_for_file(file);
    if (outcome == FAILS_FIRST) {
        syscall(SYS_write, file, bytes, count / 2);
    }
    return outcome == WORKS ? syscall(SYS_write, file, bytes, count) : -1;
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
    enum outcome outcome = outcome_for_file(file);
    if (outcome == FAILS_FIRST) {
        syscall(SYS_pwrite64, file, bytes, torn_length(offset, count), offset);
    }
    return outcome == WORKS ? syscall(SYS_pwrite64, file, bytes, count, offset) : -1;
}

int ftruncate64(int file, off64_t length) {
    return outcome_for_file(file) == WORKS ? syscall(SYS_ftruncate, file, length) : -1;
}

/* The test reads the page cache, so a real sync would only take time. */
int fsync(int file) {
    return outcome_for_file(file) == WORKS ? 0 : -1;
}

int fdatasync(int file) {
    return fsync(file);
}

int rename(const char *from, const char *to) {
    return outcome_for_path(from) == WORKS ? syscall(SYS_rename, from, to) : -1;
}

int unlink(const char *path) {
    return outcome_for_path(path) == WORKS ? syscall(SYS_unlink, path) : -1;
}
