// These are the rules by which float instructions treat subnormal numbers, NaN, and results that are not exact.
#pragma once

#include <cfenv>
#include <cmath>
#include <limits>

#include "../floats.h"
#include "statement.h"

namespace ptx {

// A Flush is the modifier .ftz, which replaces subnormal f32 inputs and results with a zero of their sign.
class Flush {
 public:
  explicit Flush(bool isOn) : limit_(isOn ? std::numeric_limits<float>::min() : 0) {}

  float operator()(float x) const {
    return std::fabs(x) < limit_ ? std::copysign(0.0f, x) : x;
  }

  double operator()(double x) const {
    return x;
  }

 private:
  float limit_;  // Comparing with a limit, unlike testing a flag, leaves the loop over the lanes without a branch.
};

// canonical replaces an f32 NaN with the only one that a GPU produces. An f64 NaN keeps its payload.
inline float canonical(float x) {
  return x != x ? bits<float>(0x7fffffffu) : x;
}

inline double canonical(double x) {
  return x;
}

// takeRounding returns the host's rounding mode for .rn, .rz, .rm or .rp ("Rounding Modifiers").
//
// Without a modifier the mode is to nearest, too. Then ptxas may fuse a mul and an add, which the emulator never does;
// XLA writes .rn on all of them.
inline int takeRounding(Statement &statement) {
  if (statement.take("rz")) {
    return FE_TOWARDZERO;
  }
  if (statement.take("rm")) {
    return FE_DOWNWARD;
  }
  if (statement.take("rp")) {
    return FE_UPWARD;
  }
  statement.allow({"rn"});
  return FE_TONEAREST;
}

// withRounding returns an operation that runs the given one in a rounding mode of the host.
inline Operation withRounding(int mode, Operation operation) {
  if (mode == FE_TONEAREST) {
    return operation;
  }
  return [mode, operation](Warp &warp) {
    std::fesetround(mode);
    operation(warp);
    std::fesetround(FE_TONEAREST);
  };
}

}  // namespace ptx
