// This header converts between float32 and the narrow formats of a GPU. A 16-bit value is passed as its bits.
#pragma once

#include "emulator.h"

// bits returns the value of type To that has the same bits as x.
template <class To, class From>
inline To bits(From x) {
  return __builtin_bit_cast(To, x);
}

// kNaN16 is the NaN that a GPU's conversions give, in both 16-bit formats.
constexpr u32 kNaN16 = 0x7fff;

inline float fromBF16(u32 x) {
  return bits<float>(x << 16);
}

// toBF16 rounds to the nearest bfloat16, and a tie to the even one.
inline u32 toBF16(float f) {
  if (__builtin_isnan(f)) {
    return kNaN16;
  }
  u32 x = bits<u32>(f);
  u32 odd = (x >> 16) & 1;
  return (x + 0x7fff + odd) >> 16;
}

inline float fromF16(u32 x) {
  return bits<_Float16>(u16(x));
}

// toF16 rounds to the nearest float16, and a tie to the even one.
inline u32 toF16(float f) {
  if (__builtin_isnan(f)) {
    return kNaN16;
  }
  return bits<u16>(_Float16(f));
}

// toTF32 rounds to the 10 fractional bits of TensorFloat-32, and a tie away from zero.
inline float toTF32(float f) {
  if (__builtin_isnan(f)) {
    return f;
  }
  constexpr u32 kDropped = (1 << 13) - 1;
  constexpr u32 kHalf = 1 << 12;
  return bits<float>((bits<u32>(f) + kHalf) & ~kDropped);
}
