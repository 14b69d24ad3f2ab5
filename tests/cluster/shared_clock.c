/* Moves a program's wall clock by the seconds in the file CLOCK_FILE. Load it with LD_PRELOAD.
 *
 * libfaketime has no effect on Go, which calls the kernel's vDSO and not the C library. Go finds
 * the vDSO through the auxiliary vector, so this library puts its own address there.
 */
#include <elf.h>
#include <fcntl.h>
#include <link.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

extern const char __ehdr_start[] __attribute__((visibility("hidden")));
static const volatile int64_t *ahead_seconds;

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (clock == CLOCK_REALTIME && ahead_seconds) now->tv_sec += *ahead_seconds;
    return result;
}

time_t time(time_t *copy) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (copy) *copy = now.tv_sec;
    return now.tv_sec;
}

/* The vDSO's names on amd64 and on arm64. */
int __vdso_clock_gettime(clockid_t, struct timespec *) __attribute__((alias("clock_gettime")));
int __kernel_clock_gettime(clockid_t, struct timespec *) __attribute__((alias("clock_gettime")));

__attribute__((constructor)) static void start(int argc, char **argv, char **variables) {
    int file = open(getenv("CLOCK_FILE"), O_RDONLY);
    ahead_seconds = mmap(NULL, sizeof *ahead_seconds, PROT_READ, MAP_SHARED, file, 0);
    if (ahead_seconds == MAP_FAILED) abort();
    close(file);
    while (*variables) variables++;
    for (ElfW(auxv_t) *entry = (void *)(variables + 1); entry->a_type != AT_NULL; entry++)
        if (entry->a_type == AT_SYSINFO_EHDR) entry->a_un.a_val = (unsigned long)__ehdr_start;
}
