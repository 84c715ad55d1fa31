// This file has the "Integer Arithmetic Instructions".
#include "instructions.h"

namespace ptx {
namespace {

// Twice is the type of a full product of two Ts.
template <class T>
using Twice =
    std::conditional_t<std::is_signed_v<T>, std::conditional_t<sizeof(T) == 2, s32, std::conditional_t<sizeof(T) == 4, s64, __int128>>,
                       std::conditional_t<sizeof(T) == 2, u32, std::conditional_t<sizeof(T) == 4, u64, unsigned __int128>>>;

// decodeWrapping handles the instructions whose low bits depend neither on the sign nor on the operands' high bits.
// T is the type of the cell.
template <class T>
Operation decodeWrapping(Statement &statement) {
  if (statement.is("add")) {
    return lanewise<T, T, T>(statement, [](T a, T b) { return a + b; });
  }
  if (statement.is("sub")) {
    return lanewise<T, T, T>(statement, [](T a, T b) { return a - b; });
  }
  if (statement.is("neg")) {
    return lanewise<T, T>(statement, [](T a) { return -a; });
  }
  if (statement.is("mul")) {
    return lanewise<T, T, T>(statement, [](T a, T b) { return a * b; });
  }
  if (statement.is("mad")) {
    return lanewise<T, T, T, T>(statement, [](T a, T b, T c) { return a * b + c; });
  }
  statement.refuse();
}

// divide and remainder are defined for all operands, also for those on which the host would trap. PTX leaves the result of a
// division by zero to the machine.
template <class T>
T divide(T a, T b) {
  if (b == 0) {
    return T(-1);
  }
  if (std::is_signed_v<T> && b == T(-1)) {
    return -Cell<T>(a);
  }
  return a / b;
}

template <class T>
T remainder(T a, T b) {
  if (b == 0) {
    return T(-1);
  }
  if (std::is_signed_v<T> && b == T(-1)) {
    return 0;
  }
  return a % b;
}

// decodeTyped handles the instructions that depend on the exact type.
template <class T>
Operation decodeTyped(Statement &statement) {
  using Wide = Twice<T>;

  if (statement.is("mul") && statement.take("hi")) {
    return lanewise<T, T, T>(statement, [](T a, T b) { return Wide(a) * Wide(b) >> 8 * sizeof(T); });
  }
  if constexpr (sizeof(T) < 8) {
    if (statement.is("mul") && statement.take("wide")) {
      return lanewise<Wide, T, T>(statement, [](T a, T b) { return Wide(a) * Wide(b); });
    }
    if (statement.is("mad") && statement.take("wide")) {
      return lanewise<Wide, T, T, Wide>(statement, [](T a, T b, Cell<Wide> c) { return Wide(a) * Wide(b) + c; });
    }
  }
  if (statement.is("div")) {
    return lanewise<T, T, T>(statement, [](T a, T b) { return divide(a, b); });
  }
  if (statement.is("rem")) {
    return lanewise<T, T, T>(statement, [](T a, T b) { return remainder(a, b); });
  }

  if constexpr (std::is_same_v<T, s32>) {
    if (statement.is("min") && statement.take("relu")) {
      return lanewise<T, T, T>(statement, [](T a, T b) { return std::max(std::min(a, b), 0); });
    }
    if (statement.is("max") && statement.take("relu")) {
      return lanewise<T, T, T>(statement, [](T a, T b) { return std::max(std::max(a, b), 0); });
    }
  }
  if (statement.is("min")) {
    return lanewise<T, T, T>(statement, [](T a, T b) { return a < b ? a : b; });
  }
  if (statement.is("max")) {
    return lanewise<T, T, T>(statement, [](T a, T b) { return a > b ? a : b; });
  }
  if constexpr (std::is_signed_v<T>) {
    if (statement.is("abs")) {
      return lanewise<T, T>(statement, [](T a) { return a < 0 ? -Cell<T>(a) : Cell<T>(a); });
    }
  }
  statement.refuse();
}

// decodePair handles s16x2 and u16x2, which exist since Hopper.
template <class T>
Operation decodePair(Statement &statement) {
  auto onBoth = [&](auto f) {
    return lanewise<u32, u32, u32>(statement, [f](u32 a, u32 b) { return u16(f(T(a), T(b))) | u32(f(T(a >> 16), T(b >> 16))) << 16; });
  };

  if (statement.is("add")) {
    return onBoth([](T a, T b) { return a + b; });
  }
  if (statement.is("min")) {
    return onBoth([](T a, T b) { return a < b ? a : b; });
  }
  if (statement.is("max")) {
    return onBoth([](T a, T b) { return a > b ? a : b; });
  }
  statement.refuse();
}

}  // namespace

Operation decodeInteger(Statement &statement) {
  Type type = statement.takeType();
  if (type.isPair()) {
    return type.isSigned() ? decodePair<s16>(statement) : decodePair<u16>(statement);
  }

  bool wraps = statement.is("add") || statement.is("sub") || statement.is("neg") || statement.take("lo");
  if (wraps) {
    return type.isWide() ? decodeWrapping<u64>(statement) : decodeWrapping<u32>(statement);
  }
  return forIntegerType(statement, type, [&]<class T>() { return decodeTyped<T>(statement); });
}

}  // namespace ptx
