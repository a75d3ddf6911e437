/* Preloaded into a host's programs. While the link /etc/hanging-disk exists, fsync hangs for files under its target.
 * Unlike a frozen file system, this leaves nothing behind when a trial is killed. */

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool hangs(int descriptor) {
    char directory[PATH_MAX], file[PATH_MAX], link[32];
    ssize_t length = readlink("/etc/hanging-disk", directory, sizeof directory);
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    return length > 0 && readlink(link, file, sizeof file) >= length && memcmp(file, directory, length) == 0;
}

static int call_when_repaired(long call, int descriptor) {
    int previous_errno = errno;
    /* A thread that waits for a disk runs no signal handlers. */
    sigset_t all, previous;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &previous);
    while (hangs(descriptor))
        usleep(100000);
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    errno = previous_errno;
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return call_when_repaired(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return call_when_repaired(SYS_fdatasync, descriptor); }
