// Writes a block to a file in the way that the first argument names, and makes it durable. Prints a line before that, and exits with
// the error.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/io_uring.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/xattr.h>
#include <unistd.h>

static char block[4096] __attribute__((aligned(4096))) = "durable";

static long aio(int fd, int opcode, int flags) {
    aio_context_t context = 0;
    struct iocb request = {.aio_fildes = fd, .aio_lio_opcode = opcode, .aio_rw_flags = flags}, *all = &request;
    struct io_event event;
    if (opcode == IOCB_CMD_PWRITE) request.aio_buf = (unsigned long)block, request.aio_nbytes = sizeof block;
    if (syscall(SYS_io_setup, 1, &context) || syscall(SYS_io_submit, context, 1, &all) != 1) return -1;
    if (syscall(SYS_io_getevents, context, 1, 1, &event, 0) != 1) return -1;
    errno = -event.res;
    return event.res;
}

static long uring(int fd, int opcode, int flags) {
    struct io_uring_params ring = {0};
    int id = syscall(SYS_io_uring_setup, 1, &ring);
    if (id < 0) return -1;
    char *queues = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, id, IORING_OFF_SQ_RING);
    struct io_uring_sqe *request = mmap(0, 64, PROT_READ | PROT_WRITE, MAP_SHARED, id, IORING_OFF_SQES);
    *request = (struct io_uring_sqe){.opcode = opcode, .fd = fd, .rw_flags = flags};
    if (opcode == IORING_OP_WRITE) request->addr = (unsigned long)block, request->len = sizeof block;
    *(unsigned *)(queues + ring.sq_off.tail) = 1;
    if (syscall(SYS_io_uring_enter, id, 1, 1, IORING_ENTER_GETEVENTS, 0, 0) != 1) return -1;
    int result = ((struct io_uring_cqe *)(queues + ring.cq_off.cqes))->res;
    errno = -result;
    return result;
}

int main(int count, char **arguments) {
#define HAS(word) strstr(arguments[1], word)
    int flags = (HAS("O_SYNC") ? O_SYNC : 0) | (HAS("O_DSYNC") ? O_DSYNC : 0) | (HAS("O_DIRECT") ? O_DIRECT : 0);
    int fd = open(arguments[1], O_RDWR | O_CREAT | flags, 0600), once = HAS("RWF_DSYNC") ? RWF_DSYNC : 0;
    int writes = once || flags & O_DSYNC;
    if (fd < 0 || ftruncate(fd, sizeof block) || (!writes && !HAS("msync") && write(fd, block, sizeof block) < 0)) return errno;
    puts("ready");
    fflush(stdout);
    long result;
    if (HAS("aio")) result = aio(fd, writes ? IOCB_CMD_PWRITE : IOCB_CMD_FDSYNC, once);
    else if (HAS("uring")) result = uring(fd, writes ? IORING_OP_WRITE : IORING_OP_FSYNC, once);
    else if (writes) result = pwritev2(fd, &(struct iovec){block, sizeof block}, 1, 0, once);
    else if (HAS("msync")) result = msync(memcpy(mmap(0, sizeof block, PROT_WRITE, MAP_SHARED, fd, 0), block, 8), sizeof block, MS_SYNC);
    else if (HAS("directory")) result = fsync(open(".", O_RDONLY));
    else if (HAS("attribute")) result = setxattr(".", "trusted.skep.sync", "", 0, 0);
    else result = HAS("fdatasync") ? fdatasync(fd) : fsync(fd);
    return result < 0 ? errno : 0;
}
