/* Counts and delays the syncs of the process that preloads it. See syncs.py. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

static struct { uint64_t syncs, flushes, delay_us; } *shared;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t flush_ended = PTHREAD_COND_INITIALIZER;
static uint64_t started, ended;

__attribute__((constructor)) static void map_counters(void) {
    const char *path = getenv("BENCH_SYNCS_FILE");
    int file = path ? open(path, O_RDWR) : -1;
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) abort();
    close(file);
}

/* Count one sync, and wait for a whole flush that starts after this call. */
static void synced(void) {
    int error = errno;
    __atomic_add_fetch(&shared->syncs, 1, __ATOMIC_RELAXED);
    if (!shared->delay_us) return;
    pthread_mutex_lock(&lock);
    for (uint64_t needed = started + 1; ended < needed;) {
        if (started > ended) {
            pthread_cond_wait(&flush_ended, &lock);
            continue;
        }
        started++;
        shared->flushes++;
        pthread_mutex_unlock(&lock);
        usleep(shared->delay_us);
        pthread_mutex_lock(&lock);
        ended++;
        pthread_cond_broadcast(&flush_ended);
    }
    pthread_mutex_unlock(&lock);
    errno = error;
}

#define WRAP(type, name, parameters, arguments, is_sync) \
    type name parameters {                               \
        static type(*real) parameters;                   \
        if (!real) real = dlsym(RTLD_NEXT, #name);       \
        type result = real arguments;                    \
        if (result >= 0 && (is_sync)) synced();          \
        return result;                                   \
    }
#define WRITES_THROUGH(file) (fcntl(file, F_GETFL) & O_DSYNC)

WRAP(int, fsync, (int file), (file), 1)
WRAP(int, fdatasync, (int file), (file), 1)
WRAP(int, syncfs, (int file), (file), 1)
WRAP(ssize_t, pwrite64, (int file, const void *data, size_t size, off64_t at),
     (file, data, size, at), WRITES_THROUGH(file))
WRAP(ssize_t, pwritev64, (int file, const struct iovec *parts, int count, off64_t at),
     (file, parts, count, at), WRITES_THROUGH(file))
WRAP(ssize_t, pwritev64v2, (int file, const struct iovec *parts, int count, off64_t at, int flags),
     (file, parts, count, at, flags), flags & (RWF_DSYNC | RWF_SYNC) || WRITES_THROUGH(file))
