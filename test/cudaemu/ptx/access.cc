// This file checks addresses. Global memory is checked by the page, and the other state spaces by the byte.
#include "access.h"

#include <cstdio>

namespace ptx {
namespace {

[[noreturn]] void fail(int code, const char *what, u64 address) {
  char why[100];
  std::snprintf(why, sizeof why, "%s at %#lx", what, address);
  throw Fault{code, why};
}

bool isOwned(int device, u64 address) {
  u64 offset = address - deviceBase;
  return offset < kSpan && pageOwner[offset / kPage] == device + 1;
}

// locateInOnePage is the fast way for global memory. It succeeds if all active lanes are aligned, and in the same valid page.
bool locateInOnePage(const Access &access, const Warp &warp, u8 **__restrict bytes) {
  const u64 *bases = warp.cells<u64>(access.address.base);
  u64 offset = access.address.offset;
  u64 active = warp.active;
  u64 page = (bases[std::countr_zero(active)] + offset) & ~(kPage - 1);
  u64 checkedBits = ~(kPage - 1) | (access.size - 1);

  u64 differences = 0;
  for (u64 lane = 0; lane < kWarpSize; lane++) {
    u64 address = bases[lane] + offset;
    differences |= (address ^ page) & onesIfIn(active, lane);
    bytes[lane] = reinterpret_cast<u8 *>(address + kSpan);
  }
  return (differences & checkedBits) == 0 && isOwned(warp.device, page);
}

// locateShared is the fast way for shared memory, with base registers of type T. It succeeds if all active lanes are valid.
template <class T>
bool locateShared(const Access &access, const Warp &warp, u8 **__restrict bytes) {
  if (warp.sharedBytes < access.size) {
    return false;
  }
  const T *bases = warp.cells<T>(access.address.base);
  u32 offset = access.address.offset;
  u32 last = warp.sharedBytes - access.size;
  u32 lowBits = access.size - 1;
  u64 start = reinterpret_cast<u64>(warp.shared);

  LaneMask invalid = 0;
  for (u32 lane = 0; lane < kWarpSize; lane++) {
    u32 address = bases[lane] + offset;
    invalid |= u32((address > last) | ((address & lowBits) != 0)) << lane;
    bytes[lane] = reinterpret_cast<u8 *>(start + address);
  }
  return (invalid & warp.active) == 0;
}

}  // namespace

Space takeSpace(Statement &statement) {
  if (statement.take("global") || statement.take("const")) {
    return Space::Global;
  }
  if (statement.take("shared") || statement.take("shared::cta")) {
    return Space::Shared;
  }
  if (statement.take("local")) {
    return Space::Local;
  }
  if (statement.take("param") || statement.take("param::entry")) {
    return Space::Param;
  }
  return Space::Generic;
}

void allowOrderingAndCaching(Statement &statement) {
  statement.allow({"weak", "volatile", "relaxed", "acquire", "release", "acq_rel", "cta", "gpu", "sys"});
  statement.allow({"nc", "ca", "cg", "cs", "lu", "cv", "wb", "wt", "L1::evict_first", "L1::evict_last", "L1::no_allocate"});
}

u8 *Access::locate(const Warp &warp, u32 lane) const {
  u64 at = warp.get(address.base, lane) + address.offset;
  Space actual = space;
  if (space == Space::Generic) {
    actual = at & kSharedWindow ? Space::Shared : at & kLocalWindow ? Space::Local : Space::Global;
    at &= ~(kSharedWindow | kLocalWindow);
  }
  if ((at & (size - 1)) != 0) {
    fail(MISALIGNED, "a misaligned access", at);
  }

  if (actual == Space::Global) {
    if (!isOwned(warp.device, at)) {
      fail(ILLEGAL_ADDRESS, "an access outside the device's memory", at);
    }
    return reinterpret_cast<u8 *>(at + kSpan);
  }

  // The addresses of the other spaces have 32 bits.
  u64 offset = u32(at);
  if (actual == Space::Shared) {
    if (offset + size > warp.sharedBytes) {
      fail(ILLEGAL_ADDRESS, "an access outside shared memory", offset);
    }
    return warp.shared + offset;
  }
  if (actual == Space::Local) {
    if (offset + size > warp.localBytes) {
      fail(ILLEGAL_ADDRESS, "an access outside local memory", offset);
    }
    return warp.local + lane * warp.localBytes + offset;
  }
  if (offset + size > warp.parameterBytes) {
    fail(ILLEGAL_ADDRESS, "an access outside the parameters", offset);
  }
  return const_cast<u8 *>(warp.parameters) + offset;
}

void Access::locateActive(const Warp &warp, u8 *(&bytes)[kWarpSize]) const {
  bool isLocated = false;
  if (space == Space::Shared) {
    isLocated = address.base.isWide ? locateShared<u64>(*this, warp, bytes) : locateShared<u32>(*this, warp, bytes);
  } else if ((space == Space::Global || space == Space::Generic) && address.base.isWide) {
    isLocated = locateInOnePage(*this, warp, bytes);
  }

  if (!isLocated) {
    for (u32 lane : Lanes{warp.active}) {
      bytes[lane] = locate(warp, lane);
    }
  }
}

}  // namespace ptx
