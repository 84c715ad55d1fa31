// This file has the instructions that move values between registers: mov within a lane, and shfl between the lanes of a warp.
#include <cstring>

#include "instructions.h"

namespace ptx {
namespace {

// takeParts returns the registers of the vector that a mov packs or unpacks. The first has the lowest bits.
std::vector<Register> takeParts(Statement &statement, size_t index) {
  std::vector<Register> parts = statement.elements(index, false);
  for (Register part : parts) {
    if (part.isWide) {
      refuse("size of the operand", statement.text(index));
    }
  }
  return parts;
}

// unpack handles "mov.b64 {low, high}, a". T is the type of the whole value's cell.
template <class T>
Operation unpack(Statement &statement, Type type) {
  std::vector<Register> parts = takeParts(statement, 0);
  Register whole = statement.operand(1, type.isWide());
  u32 width = type.width / parts.size();

  return [=](Warp &warp) {
    const T *wholes = warp.cells<T>(whole);
    for (u32 i = 0; i < parts.size(); i++) {
      warp.assign<u32>(parts[i], [wholes, shift = i * width](u32 lane) { return wholes[lane] >> shift; });
    }
  };
}

// pack handles "mov.b64 d, {low, high}".
template <class T>
Operation pack(Statement &statement, Type type) {
  Register whole = statement.operand(0, type.isWide());
  std::vector<Register> parts = takeParts(statement, 1);
  u32 width = type.width / parts.size();
  u32 used = ~u64(0) >> (64 - width);

  return [=](Warp &warp) {
    T packed[kWarpSize] = {};
    for (u32 i = 0; i < parts.size(); i++) {
      const u32 *cells = warp.cells<u32>(parts[i]);
      for (u32 lane = 0; lane < kWarpSize; lane++) {
        packed[lane] |= T(cells[lane] & used) << i * width;
      }
    }
    warp.assign<T>(whole, [&](u32 lane) { return packed[lane]; });
  };
}

template <class T>
Operation move(Statement &statement, Type type) {
  if (statement.isVector(0)) {
    return unpack<T>(statement, type);
  }
  if (statement.isVector(1)) {
    return pack<T>(statement, type);
  }
  return lanewise<T, T>(statement, [](T a) { return a; });
}

enum class ShuffleMode {
  Up,
  Down,
  Butterfly,
  Index
};

// A SourceLane is the lane from which a lane of a shuffle reads. If that is out of range, the lane keeps its own value.
struct SourceLane {
  s32 lane;
  bool isInRange;
};

// sourceOf follows the pseudocode of "shfl.sync". The operand c has a mask that cuts the warp into segments, and the bound
// within a segment.
template <ShuffleMode mode>
SourceLane sourceOf(s32 lane, u32 b, u32 c) {
  s32 distance = b & 31;
  s32 segmentMask = c >> 8 & 31;
  s32 segmentStart = lane & segmentMask;
  s32 bound = segmentStart | (c & 31 & ~segmentMask);

  s32 source = 0;
  switch (mode) {
    case ShuffleMode::Up:
      source = lane - distance;
      break;
    case ShuffleMode::Down:
      source = lane + distance;
      break;
    case ShuffleMode::Butterfly:
      source = lane ^ distance;
      break;
    case ShuffleMode::Index:
      source = segmentStart | (distance & ~segmentMask);
      break;
  }
  return {.lane = source, .isInRange = mode == ShuffleMode::Up ? source >= bound : source <= bound};
}

// shuffle handles "shfl.sync.mode.b32 d|p, a, b, c, membermask", in which the predicate p is optional.
template <ShuffleMode mode>
Operation shuffle(Statement &statement) {
  std::vector<Register> destinations = takeParts(statement, 0);
  Register a = statement.operand(1, false);
  Register b = statement.operand(2, false);
  Register c = statement.operand(3, false);

  return [=](Warp &warp) {
    const u32 *bs = warp.cells<u32>(b);
    const u32 *cs = warp.cells<u32>(c);
    s32 sources[kWarpSize];
    u32 isInRange[kWarpSize];
    for (s32 lane = 0; lane < s32(kWarpSize); lane++) {
      SourceLane source = sourceOf<mode>(lane, bs[lane], cs[lane]);
      sources[lane] = source.isInRange ? source.lane : lane;
      isInRange[lane] = source.isInRange;
    }

    // The copy is needed because d may be the same register as a.
    u32 values[kWarpSize];
    std::memcpy(values, warp.cells<u32>(a), sizeof values);
    warp.assign<u32>(destinations[0], [&](u32 lane) { return values[sources[lane]]; });
    if (destinations.size() == 2) {
      warp.assign<u32>(destinations[1], [&](u32 lane) { return isInRange[lane]; });
    }
  };
}

}  // namespace

Operation decodeMov(Statement &statement) {
  Type type = statement.takeType();
  if (type == "pred") {
    return lanewise<u32, u32>(statement, [](u32 a) { return u32(a != 0); });  // True may be written as -1.
  }
  return type.isWide() ? move<u64>(statement, type) : move<u32>(statement, type);
}

Operation decodeShfl(Statement &statement) {
  statement.allow({"b32"});
  if (statement.take("up")) {
    return shuffle<ShuffleMode::Up>(statement);
  }
  if (statement.take("down")) {
    return shuffle<ShuffleMode::Down>(statement);
  }
  if (statement.take("bfly")) {
    return shuffle<ShuffleMode::Butterfly>(statement);
  }
  if (statement.take("idx")) {
    return shuffle<ShuffleMode::Index>(statement);
  }
  statement.refuse();
}

}  // namespace ptx
