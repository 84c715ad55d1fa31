// This file has cvt, which converts between types ("Type Conversion"). The conversions that kernels spend time in have
// operations of their own. All others go through a long double, which holds a value of any type exactly.
#include <algorithm>

#include "instructions.h"
#include "rounding.h"

namespace ptx {
namespace {

// An Extension cuts a cell to the width of an integer type, and extends it to 64 bits with zeros or with its sign.
class Extension {
 public:
  explicit Extension(Type type) : used_(~u64(0) >> (64 - type.width)), sign_(type.isSigned() ? u64(1) << (type.width - 1) : 0) {}

  u64 operator()(u64 cell) const {
    return ((cell & used_) ^ sign_) - sign_;
  }

 private:
  u64 used_;
  u64 sign_;
};

// IntegerRounding is one of the modifiers .rni, .rzi, .rmi and .rpi, which round a float to a whole number.
enum class IntegerRounding {
  None,
  Nearest,
  TowardZero,
  Down,
  Up
};

IntegerRounding takeIntegerRounding(Statement &statement) {
  if (statement.take("rni")) {
    return IntegerRounding::Nearest;
  }
  if (statement.take("rzi")) {
    return IntegerRounding::TowardZero;
  }
  if (statement.take("rmi")) {
    return IntegerRounding::Down;
  }
  if (statement.take("rpi")) {
    return IntegerRounding::Up;
  }
  return IntegerRounding::None;
}

template <class T>
T roundToInteger(T x, IntegerRounding rounding) {
  switch (rounding) {
    case IntegerRounding::Nearest:
      return std::nearbyint(x);
    case IntegerRounding::TowardZero:
      return std::trunc(x);
    case IntegerRounding::Down:
      return std::floor(x);
    case IntegerRounding::Up:
      return std::ceil(x);
    case IntegerRounding::None:
      break;
  }
  return x;
}

// saturate is the modifier .sat for a float result: it clamps to [0, 1], and turns NaN into 0.
template <class T>
T saturate(T x) {
  return x > 0 ? std::min(x, T(1)) : 0;
}

// A Conversion is the types and modifiers of a cvt.
struct Conversion {
  Type to;
  Type from;
  IntegerRounding integerRounding;
  bool flushes;
  bool saturates;
};

// A Format is what decides how the general conversion reads and writes a cell.
enum class Format {
  Integer,
  F16,
  BF16,
  F32,
  F64
};

Format formatOf(Type type) {
  if (!type.isFloat()) {
    return Format::Integer;
  }
  if (type.width == 16) {
    return type == "f16" ? Format::F16 : Format::BF16;
  }
  return type.isWide() ? Format::F64 : Format::F32;
}

// A GeneralConversion converts a cell from any type to any other.
class GeneralConversion {
 public:
  explicit GeneralConversion(const Conversion &conversion)
      : conversion_(conversion),
        from_(formatOf(conversion.from)),
        to_(formatOf(conversion.to)),
        flush_(conversion.flushes),
        extend_(conversion.from) {
    int magnitudeBits = conversion.to.isSigned() ? conversion.to.width - 1 : conversion.to.width;
    long double range = std::ldexp(1.0L, magnitudeBits);
    least_ = conversion.to.isSigned() ? -range : 0;
    most_ = range - 1;
  }

  u64 operator()(u64 cell) const {
    return write(read(cell));
  }

 private:
  long double read(u64 cell) const {
    switch (from_) {
      case Format::F16:
        return roundToInteger(fromF16(cell), conversion_.integerRounding);
      case Format::BF16:
        return roundToInteger(fromBF16(cell), conversion_.integerRounding);
      case Format::F32:
        return roundToInteger(flush_(bits<float>(u32(cell))), conversion_.integerRounding);
      case Format::F64:
        return roundToInteger(bits<double>(cell), conversion_.integerRounding);
      case Format::Integer:
        break;
    }
    if (conversion_.from.isSigned()) {
      return s64(extend_(cell));
    }
    return extend_(cell);
  }

  u64 write(long double x) const {
    long double limited = conversion_.saturates ? saturate(x) : x;
    switch (to_) {
      case Format::F16:
        return toF16(limited);
      case Format::BF16:
        return toBF16(limited);
      case Format::F32:
        return bits<u32>(canonical(flush_(float(limited))));
      case Format::F64:
        return bits<u64>(double(limited));
      case Format::Integer:
        break;
    }

    // An integer result is clamped to its type's range, and NaN becomes 0.
    long double clamped = x != x ? 0 : std::clamp(x, least_, most_);
    return conversion_.to.isSigned() ? u64(s64(clamped)) : u64(clamped);
  }

  Conversion conversion_;
  Format from_;
  Format to_;
  Flush flush_;
  Extension extend_;
  long double least_;
  long double most_;
};

// onCells is lanewise for a function of whole cells. The registers of an integer may be wider than its type.
template <class F>
Operation onCells(Statement &statement, const Conversion &conversion, F f) {
  bool isDestinationWide = statement.elements(0, conversion.to.isWide())[0].isWide;
  bool isSourceWide = statement.elements(1, conversion.from.isWide())[0].isWide;
  if (isDestinationWide) {
    return isSourceWide ? lanewise<u64, u64>(statement, f) : lanewise<u64, u32>(statement, f);
  }
  return isSourceWide ? lanewise<u32, u64>(statement, f) : lanewise<u32, u32>(statement, f);
}

Operation convertGenerally(Statement &statement, const Conversion &conversion) {
  Register destination = statement.elements(0, conversion.to.isWide())[0];
  Register source = statement.elements(1, conversion.from.isWide())[0];
  return [=, convert = GeneralConversion(conversion)](Warp &warp) {
    for (u32 lane : Lanes{warp.active}) {
      warp.set(destination, lane, convert(warp.get(source, lane)));
    }
  };
}

// truncateToS32 clamps to the range of s32, and turns NaN into 0.
s32 truncateToS32(float x) {
  double clamped = x < -0x1p31f ? -0x1p31 : x;
  clamped = x >= 0x1p31f ? 0x1p31 - 1 : clamped;
  return x != x ? 0 : s32(clamped);
}

Operation convert(Statement &statement, const Conversion &conversion) {
  auto [to, from, integerRounding, flushes, saturates] = conversion;
  Flush flush(flushes);
  bool isPlain = integerRounding == IntegerRounding::None && !flushes && !saturates;

  if (isPlain && !to.isFloat() && !from.isFloat() && !to.isPair()) {
    return onCells(statement, conversion, [read = Extension(from), write = Extension(to)](u64 a) { return write(read(a)); });
  }
  if (isPlain && to == "f32" && from == "bf16") {
    return lanewise<float, u32>(statement, [](u32 a) { return fromBF16(a); });
  }
  if (isPlain && to == "bf16" && from == "f32") {
    return lanewise<u32, float>(statement, [](float a) { return toBF16(a); });
  }
  if (isPlain && to == "bf16x2" && from == "f32") {
    return lanewise<u32, float, float>(statement, [](float a, float b) { return toBF16(a) << 16 | toBF16(b); });
  }
  if (isPlain && to == "f16x2" && from == "f32") {
    return lanewise<u32, float, float>(statement, [](float a, float b) { return toF16(a) << 16 | toF16(b); });
  }
  if (isPlain && to == "f32" && from == "s32" && !statement.elements(1, false)[0].isWide) {
    return lanewise<float, s32>(statement, [](s32 a) { return float(a); });
  }
  if (to == "s32" && from == "f32" && integerRounding == IntegerRounding::TowardZero && !statement.elements(0, false)[0].isWide) {
    return lanewise<s32, float>(statement, [](float a) { return truncateToS32(a); });
  }
  if (to == "f32" && from == "f32" && saturates && integerRounding == IntegerRounding::None) {
    return lanewise<float, float>(statement, [flush](float a) { return saturate(flush(a)); });
  }
  if (to == "f32" && from == "f32" && !saturates) {
    IntegerRounding rounding = integerRounding;
    return lanewise<float, float>(statement, [flush, rounding](float a) { return canonical(roundToInteger(flush(a), rounding)); });
  }

  if (to.isPair() || from.isPair()) {
    statement.refuse();
  }
  return convertGenerally(statement, conversion);
}

}  // namespace

Operation decodeCvt(Statement &statement) {
  Conversion conversion{
      .to = statement.takeType(),
      .from = statement.takeType(),
      .integerRounding = takeIntegerRounding(statement),
      .flushes = statement.take("ftz"),
      .saturates = statement.take("sat"),
  };

  // The host's rounding mode governs only f32 and f64.
  int rounding = takeRounding(statement);
  if (rounding != FE_TONEAREST && conversion.to != "f32" && conversion.to != "f64") {
    statement.refuse();
  }
  return withRounding(rounding, convert(statement, conversion));
}

}  // namespace ptx
