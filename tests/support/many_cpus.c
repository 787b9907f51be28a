/* Preloaded into a broker: sched_getaffinity reports CPUs 0 to CORELOG_TEST_CPUS - 1, so that `cores=auto` starts the shards of a large machine.
 * The threads still share the real CPUs. Set cores.pinned=false, and assert counts, not timings. Without the variable, nothing changes.
 *
 *     cc -shared -fPIC -O1 -o many_cpus.so tests/support/many_cpus.c -ldl
 *     LD_PRELOAD=$PWD/many_cpus.so CORELOG_TEST_CPUS=32 corelog broker ...
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <sched.h>
#include <stdlib.h>

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *mask) {
    const char *text = getenv("CORELOG_TEST_CPUS");
    long count = text ? atol(text) : 0;
    if (count <= 0) {
        int (*real)(pid_t, size_t, cpu_set_t *) = (int (*)(pid_t, size_t, cpu_set_t *))dlsym(RTLD_NEXT, "sched_getaffinity");
        return real(pid, size, mask);
    }
    if ((size_t)count > 8 * size) {
        errno = EINVAL;
        return -1;
    }
    CPU_ZERO_S(size, mask);
    for (long cpu = 0; cpu < count; cpu++)
        CPU_SET_S(cpu, size, mask);
    return 0;
}
