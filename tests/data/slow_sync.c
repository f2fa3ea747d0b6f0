/* Simulates a bad disk. Each sync waits one millisecond per byte of the file DELAY_FILE, and stops
   waiting when that file shrinks. */
#define _GNU_SOURCE
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static void delay(void) {
    struct stat file;
    for (long waited_ms = 0; !stat(DELAY_FILE, &file) && waited_ms < file.st_size; waited_ms += 50)
        usleep(50000);
}

int fdatasync(int fd) {
    delay();
    return syscall(SYS_fdatasync, fd);
}

int fsync(int fd) {
    delay();
    return syscall(SYS_fsync, fd);
}
