// Preloaded into a database server, whose working directory is its data directory. While the file `disk.hangs` exists
// there, no sync ends. While `disk.full` exists, no file grows.
#define _GNU_SOURCE
#include <errno.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

int fsync(int file) {
    (void)file;
    while (access("disk.hangs", F_OK) == 0) {
        usleep(100000);
    }
    return 0;
}

int fdatasync(int file) { return fsync(file); }

static int lacks_space(int file, off_t offset) {
    struct stat status;
    int grows = file > STDERR_FILENO && fstat(file, &status) == 0 && S_ISREG(status.st_mode) && offset >= status.st_size;
    int lacks = grows && access("disk.full", F_OK) == 0;
    errno = lacks ? ENOSPC : 0;
    return lacks;
}

ssize_t write(int file, const void *bytes, size_t count) {
    return lacks_space(file, lseek(file, 0, SEEK_CUR)) ? -1 : syscall(SYS_write, file, bytes, count);
}

ssize_t pwrite(int file, const void *bytes, size_t count, off_t offset) {
    return lacks_space(file, offset) ? -1 : syscall(SYS_pwrite64, file, bytes, count, offset);
}

ssize_t pwritev(int file, const struct iovec *parts, int count, off_t offset) {
    return lacks_space(file, offset) ? -1 : syscall(SYS_pwritev, file, parts, count, offset, 0L);
}
