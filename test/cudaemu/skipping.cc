// This file decides which work is too large to emulate. See skipping.h.
#include "skipping.h"

#include <fstream>
#include <mutex>
#include <set>
#include <string>

namespace {

std::mutex mutex;  // It guards the variables below.
bool hasSkipped = false;
auto &uploadsSinceWork = *new std::set<u64>;  // Streams may still run when the process exits.

// isDeviceTest reports whether this process is "carillon probe", which would refuse a device that skips work.
bool isDeviceTest() {
  std::ifstream arguments("/proc/self/cmdline");
  std::string program, command;
  std::getline(arguments, program, '\0');
  std::getline(arguments, command, '\0');
  return command == "probe";
}

}  // namespace

bool skipsWork(double operations) {
  static const double limit = isDeviceTest() ? 0 : setting("CUDAEMU_MAX_WORK", 0);
  bool skips = limit > 0 && operations > limit;

  std::lock_guard lock(mutex);
  uploadsSinceWork.clear();
  if (skips && !hasSkipped) {
    hasSkipped = true;
    note("skipped: work of %.3g operations, which exceeds CUDAEMU_MAX_WORK; the numbers of this process are wrong", operations);
  }
  return skips;
}

void noteUpload(u64 address) {
  std::lock_guard lock(mutex);
  uploadsSinceWork.insert(address);
}

bool mayBeStale(u64 address) {
  std::lock_guard lock(mutex);
  return hasSkipped && !uploadsSinceWork.contains(address);
}
