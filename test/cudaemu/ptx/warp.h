// A warp is 32 threads, which are called its lanes. The interpreter runs each instruction for a whole warp at once, in
// loops over the lanes that the compiler turns into vector instructions.
#pragma once

#include <bit>
#include <functional>
#include <type_traits>

#include "../emulator.h"

namespace ptx {

constexpr u32 kWarpSize = 32;

// A LaneMask is a set of lanes, with one bit for each.
using LaneMask = u32;
constexpr LaneMask kAllLanes = ~0u;

// onesIfIn returns a T of all ones if the mask has the lane, and otherwise 0. The compiler vectorizes a loop that selects
// with these bits, but not one that tests the mask.
template <class T>
T onesIfIn(T mask, T lane) {
  return -(mask >> lane & 1);
}

// copyLanes copies the cells of some lanes. It is not inlined, because each of several hundred operations would have a copy.
template <class T>
[[gnu::noinline]] void copyLanes(T *__restrict to, const T *__restrict from, LaneMask mask) {
  for (T lane = 0; lane < kWarpSize; lane++) {
    T copied = onesIfIn<T>(mask, lane);
    to[lane] = (from[lane] & copied) | (to[lane] & ~copied);
  }
}

// Lanes lets a for loop visit the lanes of a mask, in ascending order.
struct Lanes {
  LaneMask rest;

  Lanes begin() const {
    return *this;
  }

  Lanes end() const {
    return {0};
  }

  bool operator==(const Lanes &) const = default;

  u32 operator*() const {
    return std::countr_zero(rest);
  }

  void operator++() {
    rest &= rest - 1;
  }
};

// A Register is a row of cells in a warp's register file, one for each lane. Constants are registers too.
//
// A cell has 64 bits if the register is wide, and otherwise 32. A predicate is 0 or 1. Above a value of 8 or 16 bits,
// a cell may hold anything, so whoever reads it must cut it.
struct Register {
  u32 offset = 0;
  bool isWide = false;
};

// Cell is the type of the cell that holds a T.
template <class T>
using Cell = std::conditional_t<std::is_floating_point_v<T>, T, std::conditional_t<sizeof(T) == 8, u64, u32>>;

// A Warp is all that an instruction can see.
struct Warp {
  LaneMask active = 0;  // These lanes execute the current instruction.
  u8 *registers = nullptr;

  int device = 0;
  const u8 *parameters = nullptr;
  u32 parameterBytes = 0;
  u8 *shared = nullptr;
  u32 sharedBytes = 0;
  u8 *local = nullptr;  // Each lane has localBytes of it.
  u32 localBytes = 0;

  template <class T>
  Cell<T> *cells(Register r) const {
    return reinterpret_cast<Cell<T> *>(registers + r.offset);
  }

  // get and set reach one cell of a register of either width. They are for instructions that are rare.
  u64 get(Register r, u32 lane) const {
    return r.isWide ? cells<u64>(r)[lane] : cells<u32>(r)[lane];
  }

  void set(Register r, u32 lane, u64 value) {
    if (r.isWide) {
      cells<u64>(r)[lane] = value;
    } else {
      cells<u32>(r)[lane] = value;
    }
  }

  // assign sets the register to valueOf(lane) in the active lanes. It calls valueOf for the other lanes too, so valueOf must
  // accept any bits. valueOf may read the destination, but only in its own lane.
  template <class T, class F>
  void assign(Register destination, F valueOf) {
    alignas(64) Cell<T> scratch[kWarpSize];
    bool isWhole = active == kAllLanes;
    Cell<T> *values = isWhole ? cells<T>(destination) : scratch;

#pragma GCC ivdep
    for (u32 lane = 0; lane < kWarpSize; lane++) {
      values[lane] = T(valueOf(lane));
    }

    if (!isWhole) {
      using Bits = std::conditional_t<sizeof(T) == 8, u64, u32>;
      copyLanes(cells<Bits>(destination), reinterpret_cast<const Bits *>(scratch), active);
    }
  }

  // map assigns f(sources...) of each lane. It takes copies, so the compiler knows that writing a cell changes no argument.
  template <class T, class... Types, class F>
  void map(Register destination, F f, const Cell<Types> *...sources) {
    assign<T>(destination, [=](u32 lane) { return f(Types(sources[lane])...); });
  }
};

// An Operation is what a decoded instruction does to the active lanes of a warp.
using Operation = std::function<void(Warp &)>;

}  // namespace ptx
