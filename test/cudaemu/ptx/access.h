// An Access finds the host's bytes behind the address of a load, a store or an atomic instruction, and checks them.
#pragma once

#include "statement.h"

namespace ptx {

// These are the "State Spaces" that have addresses. Constant memory is part of global memory.
enum class Space {
  Generic,
  Global,
  Shared,
  Local,
  Param
};

// A generic address of shared or local memory is its offset with one of these bits ("Generic Addressing").
constexpr u64 kSharedWindow = u64(1) << 60;
constexpr u64 kLocalWindow = u64(1) << 61;

Space takeSpace(Statement &statement);

// allowOrderingAndCaching removes the modifiers for the consistency of memory and for caches. They make no difference,
// because all accesses happen in order, and there is no cache.
void allowOrderingAndCaching(Statement &statement);

struct Access {
  Space space;
  Address address;
  u32 size;  // It is a power of 2, and the address must be a multiple of it.

  // locate returns the bytes of one lane. It throws a Fault if they are misaligned, or outside of the state space.
  u8 *locate(const Warp &warp, u32 lane) const;

  // locateActive does the same for all active lanes, and is faster. It leaves any value in the others.
  void locateActive(const Warp &warp, u8 *(&bytes)[kWarpSize]) const;
};

}  // namespace ptx
