/* Undo journals. Before a file below $STORM_DATA changes, an undo record is appended to its journal in
 * $STORM_JOURNALS; a sync cancels earlier records. power_loss.rs applies the remaining ones after the process has
 * died.
 *
 * A journal is a length followed by records. The length is written last, so a kill leaves no partial record. */
#include "real.h"
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

enum kind { WRITTEN, RESIZED, SYNCED, RANGE_SYNCED, RENAMED };
struct record { int64_t kind, at, count, size_before, bytes; };
struct file { char handle[64], journal[64]; int64_t size; int is_folder; };

static void must(int holds, const char *what) {
    if (holds) return;
    fprintf(stderr, "the storm's own library failed, not the node: %s: %s\n", what, strerror(errno));
    abort();
}

static int is_watched(const char *path) {
    const char *data = getenv("STORM_DATA");
    size_t length = strlen(data);
    return !strncmp(path, data, length) && (path[length] == '/' || !path[length]);
}

/* Checks whether a descriptor of a process (0 for this one) refers to a watched file or folder. */
static int find(int pid, int fd, struct file *file) {
    struct statx about;
    char path[PATH_MAX];
    if (pid) sprintf(file->handle, "/proc/%d/fd/%d", pid, fd);
    else sprintf(file->handle, "/proc/self/fd/%d", fd);
    if (statx(fd, pid ? file->handle : "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, &about)) return 0;
    file->is_folder = S_ISDIR(about.stx_mode);
    if (!file->is_folder && !S_ISREG(about.stx_mode)) return 0;
    ssize_t length = readlink(file->handle, path, sizeof path - 1);
    path[length < 0 ? 0 : length] = 0;
    file->size = about.stx_size;
    /* Inode numbers are reused, but hardly ever with the same birth time. */
    sprintf(file->journal, "%llu-%u", about.stx_ino, about.stx_mask & STATX_BTIME ? about.stx_btime.tv_nsec : 0);
    return is_watched(path);
}

static int open_journal(const char *name, int64_t *length) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("STORM_JOURNALS"), name);
    int fd = REAL(open)(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    must(fd >= 0, path);
    if (pread(fd, length, 8, 0) != 8) *length = 0;
    return fd;
}

static int64_t length_of(const char *name) {
    int64_t length;
    close(open_journal(name, &length));
    return length;
}

static void shorten(const char *name, int64_t length) {
    int64_t before;
    int fd = open_journal(name, &before);
    must(REAL(pwrite)(fd, &length, 8, 0) == 8, name);
    if (before - length > 1 << 20) must(!REAL(ftruncate)(fd, 8 + length), name);
    close(fd);
}

/* Returns the offset at which the record starts. */
static int64_t note(const char *name, struct record record, void *bytes) {
    int64_t start, size = sizeof record + record.bytes;
    int fd = open_journal(name, &start);
    struct iovec parts[] = {{&record, sizeof record}, {bytes, record.bytes}};
    int64_t end = start + size;
    must(REAL(pwritev)(fd, parts, 2, 8 + start) == size && REAL(pwrite)(fd, &end, 8, 0) == 8, name);
    close(fd);
    return start;
}

/* Journals the file's size and the contents of a range. Reopens the file, since the caller's descriptor may be
 * O_WRONLY or O_DIRECT. */
static int64_t save(struct file *file, enum kind kind, int64_t at, int64_t count) {
    int64_t bytes = file->size - at < count ? file->size - at : count;
    if (bytes <= 0) return note(file->journal, (struct record){kind, at, count, file->size, 0}, NULL);
    char *old = malloc(bytes);
    int fd = REAL(open)(file->handle, O_RDONLY | O_CLOEXEC);
    must(old && fd >= 0 && (bytes = pread(fd, old, bytes, at)) >= 0, file->handle);
    close(fd);
    int64_t start = note(file->journal, (struct record){kind, at, count, file->size, bytes}, old);
    free(old);
    return start;
}
