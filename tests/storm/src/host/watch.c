/* Undo journals for programs that bypass the C library, such as Go programs. Preloaded into `env PROGRAM`, this starts
 * a watcher process, which the kernel notifies before each write and sync (seccomp_unotify(2), Linux 5.5). It errs in
 * the program's favour: a sync counts from its start, and directory changes and truncations are durable at once. */
#include "journal.h"
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

static void before(int pid, struct seccomp_data *call) {
    struct file file;
    if (!find(pid, call->args[0], &file)) return;
    char path[64];
    long at = 0;
    unsigned mode = 0;
    sprintf(path, "/proc/%d/fdinfo/%d", pid, (int)call->args[0]);
    FILE *info = fopen(path, "r");
    if (!info) return;
    int known = fscanf(info, "pos: %ld flags: %o", &at, &mode) == 2;
    fclose(info);
    if (!known) return;
    if (call->nr == SYS_pwrite64) at = call->args[3];
    int lasts = mode & O_DSYNC || (call->nr != SYS_write && call->nr != SYS_pwrite64);
    if (lasts || !file.size) shorten(file.journal, 0);
    if (!lasts) save(&file, WRITTEN, mode & O_APPEND ? file.size : at, call->args[2]);
}

static void watch(int listener) {
    for (;;) {
        struct seccomp_notif call = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) continue;
        before(call.pid, &call.data);
        struct seccomp_notif_resp go_on = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &go_on);
    }
}

#define TELL(call) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF)

__attribute__((constructor)) static void start(void) {
    int ends[2], listener, program = getpid();
    unsetenv("LD_PRELOAD");
    must(!pipe2(ends, O_CLOEXEC), "pipe");
    /* The watcher starts before the seccomp filter, so it is exempt. It shares descriptors, so it gets the
     * listener. */
    long watcher = syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0L, 0L, 0L, 0L);
    must(watcher >= 0, "clone");
    if (!watcher) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() == program && read(ends[0], &listener, sizeof listener) > 0) watch(listener);
        _exit(1);
    }
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        TELL(SYS_write), TELL(SYS_pwrite64), TELL(SYS_ftruncate), TELL(SYS_fsync), TELL(SYS_fdatasync),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L);
    listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    must(listener >= 0 && writev(ends[1], &(struct iovec){&listener, sizeof listener}, 1) > 0, "seccomp");
}
