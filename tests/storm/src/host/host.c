/* Fault injection library, preloaded into a node. It emulates power loss, a full or slow disk, skipped syncs and clock
 * jumps, and routes connections to other nodes through the proxy. The harness sets the faults in the file
 * $STORM_KNOBS. */
#include "journal.h"
#include <dirent.h>
#include <netinet/in.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <sys/time.h>

enum { BLOCK = 4096, NO_GROWTH = 1, NO_WRITES = 2 };

/* In the order of `Knob` in mod.rs. */
struct knobs { int64_t full, lies, sync_micros, clock_seconds; };

static volatile struct knobs *knobs(void) {
    static void *_Atomic mapped;
    if (!mapped) {
        int fd = REAL(open)(getenv("STORM_KNOBS"), O_RDONLY | O_CLOEXEC);
        mapped = mmap(NULL, sizeof(struct knobs), PROT_READ, MAP_SHARED, fd, 0);
        must(mapped != MAP_FAILED, "STORM_KNOBS");
        close(fd);
    }
    return mapped;
}

/* Held while a change is journalled and made, so that journal order matches the order of changes. */
static pthread_mutex_t changing = PTHREAD_MUTEX_INITIALIZER;

static long leave(long result) {
    pthread_mutex_unlock(&changing);
    return result;
}

/* Takes the lock if the descriptor is watched. */
static int enter(int fd, struct file *file) {
    struct stat about;
    if (!find(0, fd, file)) return 0;
    pthread_mutex_lock(&changing);
    if (!fstat(fd, &about)) file->size = about.st_size;
    return 1;
}

static int no_room(void) {
    errno = ENOSPC;
    return -1;
}

/* Waits for the duration of a sync, during which power may fail. Returns whether the sync takes effect. */
static int reaches_the_disk(void) {
    pthread_mutex_unlock(&changing);
    usleep(knobs()->sync_micros);
    pthread_mutex_lock(&changing);
    return !knobs()->lies;
}

/* File contents. */

static ssize_t put(struct file *file, int fd, const struct iovec *parts, int count, off_t offset, int flags) {
    int mode = fcntl(fd, F_GETFL);
    int64_t at = mode & O_APPEND ? file->size : offset < 0 ? lseek(fd, 0, SEEK_CUR) : offset, size = 0;
    for (int part = 0; part < count; part++) size += parts[part].iov_len;
    /* On a full disk the last block still fills, so a write may be cut short. */
    int64_t room = knobs()->full == NO_WRITES ? 0 : (file->size + BLOCK - 1) / BLOCK * BLOCK - at;
    struct iovec start;
    if (knobs()->full && size && size > room) {
        if (room <= 0) return leave(no_room());
        size = (int64_t)parts->iov_len < room ? (int64_t)parts->iov_len : room;
        start = (struct iovec){parts->iov_base, size};
        parts = &start, count = 1;
    }
    int64_t earlier = save(file, WRITTEN, at, size);
    ssize_t done = REAL(pwritev2)(fd, parts, count, offset, flags);
    if (done <= 0 || !(mode & O_DSYNC || flags & (RWF_DSYNC | RWF_SYNC))) return leave(done);
    int64_t length = length_of(file->journal);
    if (!reaches_the_disk()) return leave(done);
    if (!earlier && length_of(file->journal) == length) shorten(file->journal, 0);
    else note(file->journal, (struct record){RANGE_SYNCED, at, done, 0, 0}, NULL);
    return leave(done);
}

#define PUT(otherwise, ...) struct file file; return enter(fd, &file) ? put(&file, fd, __VA_ARGS__) : otherwise
#define WHOLE &(struct iovec){(void *)data, size}, 1
ssize_t write(int fd, const void *data, size_t size) { PUT(REAL(write)(fd, data, size), WHOLE, -1, 0); }
ssize_t pwrite(int fd, const void *data, size_t size, off_t at) { PUT(REAL(pwrite)(fd, data, size, at), WHOLE, at, 0); }
ssize_t writev(int fd, const struct iovec *parts, int count) { PUT(REAL(writev)(fd, parts, count), parts, count, -1, 0); }
ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t at) { return pwritev2(fd, parts, count, at, 0); }
ssize_t pwritev2(int fd, const struct iovec *parts, int count, off_t at, int flags) {
    PUT(REAL(pwritev2)(fd, parts, count, at, flags), parts, count, at, flags);
}

int ftruncate(int fd, off_t size) {
    struct file file;
    if (!enter(fd, &file)) return REAL(ftruncate)(fd, size);
    save(&file, RESIZED, size, file.size);
    return leave(REAL(ftruncate)(fd, size));
}

int fallocate(int fd, int mode, off_t at, off_t count) {
    struct file file;
    if (!enter(fd, &file)) return REAL(fallocate)(fd, mode, at, count);
    if (knobs()->full && !(mode & FALLOC_FL_PUNCH_HOLE) && at + count > file.size) return leave(no_room());
    if (mode != FALLOC_FL_KEEP_SIZE) save(&file, RESIZED, at, mode ? count : 0);
    return leave(REAL(fallocate)(fd, mode, at, count));
}

int posix_fallocate(int fd, off_t at, off_t count) { return fallocate(fd, 0, at, count) ? errno : 0; }

static void names_are_synced(void) {
    if (!length_of("names")) return;
    shorten("names", 0);
    DIR *folder = opendir(getenv("STORM_JOURNALS"));
    must(folder != NULL, "STORM_JOURNALS");
    for (struct dirent *entry; (entry = readdir(folder));)
        if (!strncmp(entry->d_name, "kept-", 5)) REAL(unlinkat)(dirfd(folder), entry->d_name, 0);
    closedir(folder);
}

/* The real disk is never synced: the journals alone determine what is durable. A sync does not cover concurrent
 * writes. */
int fsync(int fd) {
    struct file file;
    if (!enter(fd, &file)) return REAL(fsync)(fd);
    int64_t covered = length_of(file.journal);
    if (!reaches_the_disk()) return leave(0);
    if (file.is_folder) names_are_synced();
    else if (length_of(file.journal) <= covered) shorten(file.journal, 0);
    else note(file.journal, (struct record){SYNCED, covered, 0, 0, 0}, NULL);
    return leave(0);
}

int statvfs(const char *path, struct statvfs *about) {
    int result = REAL(statvfs)(path, about);
    if (!result && knobs()->full && is_watched(path)) about->f_bfree = about->f_bavail = 0;
    return result;
}

/* Directory changes. Each is journalled as three paths: the file's previous name, if any; the name that changes; and a
 * backup of the file that had this name, if any. */

static int resolve(int at, const char *path, char *whole) {
    char handle[64] = "/proc/self/cwd";
    if (at != AT_FDCWD) sprintf(handle, "/proc/self/fd/%d", at);
    ssize_t length = *path == '/' ? 0 : readlink(handle, whole, PATH_MAX - 1);
    if (length < 0) return 0;
    snprintf(whole + length, PATH_MAX - length, "%s%s", length ? "/" : "", path);
    return is_watched(whole);
}

/* Takes the lock, which `named` releases. */
static int64_t naming(const char *from, const char *name) {
    char kept[PATH_MAX], paths[3 * PATH_MAX];
    struct timespec now;
    pthread_mutex_lock(&changing);
    REAL(clock_gettime)(CLOCK_MONOTONIC, &now);
    snprintf(kept, sizeof kept, "%s/kept-%ld-%ld", getenv("STORM_JOURNALS"), now.tv_sec, now.tv_nsec);
    if (REAL(link)(name, kept)) *kept = 0;
    int bytes = sprintf(paths, "%s%c%s%c%s", from, 0, name, 0, kept);
    return note("names", (struct record){RENAMED, 0, 0, 0, bytes}, paths);
}

static int named(int64_t record, int result) {
    int error = errno;
    if (result < 0) shorten("names", record);
    errno = error;
    return leave(result);
}

int openat(int at, const char *path, int flags, ...) {
    char name[PATH_MAX];
    int mode = AFTER(flags, int), fd;
    if (!(flags & (O_CREAT | O_TRUNC)) || !resolve(at, path, name)) return REAL(openat)(at, path, flags, mode);
    if (!access(name, F_OK) || !(flags & O_CREAT)) {
        fd = REAL(openat)(at, path, flags & ~O_TRUNC, mode);
        if (fd >= 0 && flags & O_TRUNC) must(!ftruncate(fd, 0), name);
        return fd;
    }
    if (knobs()->full) return no_room();
    struct file file;
    int64_t record = naming("", name);
    fd = REAL(openat)(at, path, flags, mode);
    if (fd >= 0 && find(0, fd, &file)) shorten(file.journal, 0);
    return named(record, fd);
}

int renameat(int from_at, const char *from, int at, const char *path) {
    char source[PATH_MAX], name[PATH_MAX];
    if (!resolve(from_at, from, source) || !resolve(at, path, name)) return REAL(renameat)(from_at, from, at, path);
    int64_t record = naming(source, name);
    return named(record, REAL(renameat)(from_at, from, at, path));
}

int linkat(int from_at, const char *from, int at, const char *path, int flags) {
    char name[PATH_MAX];
    if (!resolve(at, path, name)) return REAL(linkat)(from_at, from, at, path, flags);
    int64_t record = naming("", name);
    return named(record, REAL(linkat)(from_at, from, at, path, flags));
}

int unlinkat(int at, const char *path, int flags) {
    char name[PATH_MAX];
    if (flags & AT_REMOVEDIR || !resolve(at, path, name)) return REAL(unlinkat)(at, path, flags);
    int64_t record = naming("", name);
    return named(record, REAL(unlinkat)(at, path, flags));
}

int open(const char *path, int flags, ...) { return openat(AT_FDCWD, path, flags, AFTER(flags, int)); }
int rename(const char *from, const char *path) { return renameat(AT_FDCWD, from, AT_FDCWD, path); }
int link(const char *from, const char *path) { return linkat(AT_FDCWD, from, AT_FDCWD, path, 0); }
int unlink(const char *path) { return unlinkat(AT_FDCWD, path, 0); }

/* The wall clock. */

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = REAL(clock_gettime)(clock, now);
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) now->tv_sec += knobs()->clock_seconds;
    return result;
}

int gettimeofday(struct timeval *now, void *zone) {
    int result = REAL(gettimeofday)(now, zone);
    now->tv_sec += knobs()->clock_seconds;
    return result;
}

time_t time(time_t *also) {
    time_t now = REAL(time)(NULL) + knobs()->clock_seconds;
    return also ? (*also = now) : now;
}

/* The kernel's clock has not jumped. A deadline beyond 30 years must be wall-clock time, since no uptime is that
 * long. */
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
    struct timespec real = *deadline;
    if (real.tv_sec > 1000000000 && real.tv_sec < INT64_MAX / 2) real.tv_sec -= knobs()->clock_seconds;
    return REAL(pthread_cond_timedwait)(condition, mutex, &real);
}

/* The network. Connections to a port go to $STORM_ROUTE_<port> instead, so the proxy knows the caller without parsing
 * traffic. */

int connect(int fd, const struct sockaddr *address, socklen_t length) {
    if (address->sa_family != AF_INET) return REAL(connect)(fd, address, length);
    struct sockaddr_in to = *(const struct sockaddr_in *)address;
    char name[32];
    sprintf(name, "STORM_ROUTE_%d", ntohs(to.sin_port));
    if (getenv(name)) to.sin_port = htons(atoi(getenv(name)));
    return REAL(connect)(fd, (const struct sockaddr *)&to, sizeof to);
}

ALSO(fdatasync, fsync);
ALSO(open64, open);
ALSO(openat64, openat);
ALSO(pwrite64, pwrite);
ALSO(pwritev64, pwritev);
ALSO(pwritev64v2, pwritev2);
ALSO(ftruncate64, ftruncate);
ALSO(fallocate64, fallocate);
ALSO(posix_fallocate64, posix_fallocate);
