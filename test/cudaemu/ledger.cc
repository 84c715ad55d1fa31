// The ledger is a file with a row for each process. A row counts only while its process holds a lock on the byte with the row's
// number. The kernel drops that lock when the process dies, so a killed process frees its memory as it does on a real GPU.
#include "ledger.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <mutex>

namespace {

constexpr int kRows = 256;
constexpr int kNoRow = -1;

struct Row {
  s64 bytes[kMaxGpus];
};

std::mutex mutex;
int file = -1;
Row *rows;
int ownRow = kNoRow;

[[noreturn]] void giveUp(const char *action) {
  note("cannot %s the ledger: %s", action, strerror(errno));
  _exit(2);
}

void openLedger() {
  const char *path = getenv("CUDAEMU_LEDGER");
  if (path != nullptr) {
    file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  } else {
    file = memfd_create("ledger", MFD_CLOEXEC);
  }
  if (file < 0 || ftruncate(file, kRows * sizeof(Row)) != 0) {
    giveUp("open");
  }

  void *mapping = mmap(nullptr, kRows * sizeof(Row), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (mapping == MAP_FAILED) {
    giveUp("map");
  }
  rows = static_cast<Row *>(mapping);
}

// A Transaction keeps all other threads and processes out of the ledger while it lives.
class Transaction {
 public:
  Transaction() : lock(mutex) {
    if (file < 0) {
      openLedger();
    }
    while (flock(file, LOCK_EX) != 0) {
      if (errno != EINTR) {
        giveUp("lock");
      }
    }
  }

  ~Transaction() {
    flock(file, LOCK_UN);
  }

 private:
  std::lock_guard<std::mutex> lock;
};

struct flock lockOfRow(int row) {
  return {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = row, .l_len = 1};
}

// ownBytes returns this process's entry for a GPU. The first call takes a row that no live process has.
s64 &ownBytes(const Gpu &gpu) {
  for (int row = 0; row < kRows && ownRow == kNoRow; row++) {
    struct flock lock = lockOfRow(row);
    if (fcntl(file, F_SETLK, &lock) == 0) {
      rows[row] = {};
      ownRow = row;
    }
  }
  if (ownRow == kNoRow) {
    giveUp("find a free row in");
  }
  return rows[ownRow].bytes[gpu.index];
}

s64 bytesOfOthers(const Gpu &gpu) {
  s64 sum = gpu.takenBytes;
  for (int row = 0; row < kRows; row++) {
    s64 bytes = rows[row].bytes[gpu.index];
    if (row == ownRow || bytes == 0) {
      continue;
    }

    struct flock lock = lockOfRow(row);
    bool isAlive = fcntl(file, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    if (isAlive) {
      sum += bytes;
    }
  }
  return sum;
}

}  // namespace

s64 usedBytes(const Gpu &gpu) {
  Transaction transaction;
  return ownBytes(gpu) + bytesOfOthers(gpu);
}

s64 freeBytes(const Gpu &gpu) {
  return std::max<s64>(0, gpu.usableBytes() - usedBytes(gpu));
}

int charge(const Gpu &gpu, s64 bytes) {
  Transaction transaction;
  s64 &own = ownBytes(gpu);
  s64 others = bytesOfOthers(gpu);
  if (isExclusive() && others > 0) {
    return DEVICE_UNAVAILABLE;
  }

  s64 used = own + others;
  bool fits = bytes >= 0 && bytes <= gpu.usableBytes() - used;
  if (tracing()) {
    const char *verb = fits ? "gives" : "refuses";
    note("GPU %d %s %ld MiB; %ld of %d were in use", gpu.index, verb, bytes / kMiB, used / kMiB, gpu.device.usableMiB);
  }
  if (!fits) {
    return NO_MEMORY;
  }

  own += bytes;
  return OK;
}

void refund(const Gpu &gpu, s64 bytes) {
  Transaction transaction;
  ownBytes(gpu) -= bytes;
}
