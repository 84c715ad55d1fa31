// This file has the "Floating-Point Instructions", and those for half and mixed precision.
//
// A format says how to apply a formula with N inputs to registers: Scalar is for f32 and f64, PairF32 is for Blackwell's f32x2,
// and Halves is for f16, bf16 and their pairs.
#include "instructions.h"
#include "rounding.h"

namespace ptx {
namespace {

// Repeat<T, I>... is T once for each index of a pack.
template <class T, size_t>
using Repeat = T;

// withInputs is lanewise for N inputs, which have the same type as the result.
template <class T, size_t N, class F>
Operation withInputs(Statement &statement, F f) {
  return [&]<size_t... I>(std::index_sequence<I...>) { return lanewise<T, Repeat<T, I>...>(statement, f); }(std::make_index_sequence<N>());
}

template <class T>
struct Scalar {
  using Value = T;
  Flush flush;

  template <size_t N, class F>
  Operation apply(Statement &statement, F f) const {
    return withInputs<T, N>(statement, [f, flush = flush](auto... x) { return canonical(flush(T(f(flush(x)...)))); });
  }
};

struct PairF32 {
  using Value = float;
  Flush flush;

  template <size_t N, class F>
  Operation apply(Statement &statement, F f) const {
    auto element = [f, flush = flush](auto... x) -> u64 { return bits<u32>(canonical(flush(f(flush(bits<float>(u32(x)))...)))); };
    return withInputs<u64, N>(statement, [element](auto... x) { return element(x...) | element((x >> 32)...) << 32; });
  }
};

// Halves computes in f32 and then rounds. That is exact for all but fma, where rounding twice can change the last bit.
template <auto widen, auto narrow>
struct Halves {
  using Value = float;

  // A single value is computed like a pair, because the upper half of its cell may hold anything.
  template <size_t N, class F>
  Operation apply(Statement &statement, F f) const {
    auto element = [f](auto... x) -> u32 { return narrow(f(widen(x)...)); };
    return withInputs<u32, N>(statement, [element](auto... x) { return element(x...) | element((x >> 16)...) << 16; });
  }
};

// An Extremum is min or max. It counts -0 as less than +0, and ignores a NaN unless the instruction has the modifier .NaN.
template <class T>
class Extremum {
 public:
  explicit Extremum(Statement &statement) : sign_(statement.is("max") ? 1 : -1), propagatesNaN_(statement.take("NaN")) {}

  // The minimum is the negated maximum of the negated inputs.
  T operator()(T a, T b) const {
    return sign_ * maximum(sign_ * a, sign_ * b);
  }

  T operator()(T a, T b, T c) const {
    return sign_ * maximum(maximum(sign_ * a, sign_ * b), sign_ * c);
  }

 private:
  T maximum(T a, T b) const {
    using Bits = std::conditional_t<sizeof(T) == 8, u64, u32>;

    // Equal values can differ only in the sign of zero.
    T ofEqual = bits<T>(bits<Bits>(a) & bits<Bits>(b));
    T larger = a < b ? b : a;
    larger = a == b ? ofEqual : larger;
    larger = a != a ? (propagatesNaN_ ? a : b) : larger;
    return b != b ? (propagatesNaN_ ? b : a) : larger;
  }

  T sign_;
  bool propagatesNaN_;
};

// roughly spoils the last bit of about half of all results, so that no test can rely on an approximate instruction being
// exact. Powers of 2 stay exact, as they do on a GPU.
float roughly(float x) {
  u32 pattern = bits<u32>(x);
  bool staysExact = (pattern & 0x7fffff) == 0 || !std::isfinite(x);
  u32 noise = pattern * 0x9e3779b1u >> 31;
  return staysExact ? x : bits<float>(pattern ^ noise);
}

double roughly(double x) {
  return x;
}

// divideRoughly is div.full and div.approx: a product with the reciprocal, which is scaled to keep it a normal number.
float divideRoughly(float a, float b) {
  float scale = std::fabs(b) > 0x1p126f ? 0.25f : 1.0f;
  scale = std::fabs(b) < 0x1p-126f ? 0x1p24f : scale;
  return a * scale * roughly(1 / (b * scale));
}

// decodeSumOrProduct handles the instructions that all formats have.
template <class Format>
Operation decodeSumOrProduct(Statement &statement, Format format) {
  using T = typename Format::Value;

  if (statement.is("add")) {
    return format.template apply<2>(statement, [](T a, T b) { return a + b; });
  }
  if (statement.is("sub")) {
    return format.template apply<2>(statement, [](T a, T b) { return a - b; });
  }
  if (statement.is("mul")) {
    return format.template apply<2>(statement, [](T a, T b) { return a * b; });
  }
  if (statement.is("fma") || statement.is("mad")) {
    return format.template apply<3>(statement, [](T a, T b, T c) { return std::fma(a, b, c); });
  }
  statement.refuse();
}

// decodeBasic handles the instructions that all formats but f32x2 have.
template <class Format>
Operation decodeBasic(Statement &statement, Format format) {
  using T = typename Format::Value;

  if (statement.is("neg")) {
    return format.template apply<1>(statement, [](T a) { return -a; });
  }
  if (statement.is("abs")) {
    return format.template apply<1>(statement, [](T a) { return std::fabs(a); });
  }
  if (statement.is("min") || statement.is("max")) {
    return format.template apply<2>(statement, Extremum<T>(statement));
  }
  return decodeSumOrProduct(statement, format);
}

// decodeApproximate handles the instructions with the modifier .approx or .full.
template <class T>
Operation decodeApproximate(Statement &statement, Scalar<T> format) {
  auto approximate = [&](auto f) { return format.template apply<1>(statement, [f](T a) { return roughly(T(f(a))); }); };

  if (statement.is("rcp")) {
    return approximate([](T a) { return 1 / a; });
  }
  if (statement.is("rsqrt")) {
    return approximate([](T a) { return 1 / std::sqrt(double(a)); });
  }

  if constexpr (std::is_same_v<T, float>) {
    if (statement.is("div")) {
      return format.template apply<2>(statement, [](T a, T b) { return divideRoughly(a, b); });
    }
    if (statement.is("sqrt")) {
      return approximate([](T a) { return std::sqrt(a); });
    }
    if (statement.is("ex2")) {
      return approximate([](T a) { return std::exp2(a); });
    }
    if (statement.is("lg2")) {
      return approximate([](T a) { return std::log2(a); });
    }
    if (statement.is("sin")) {
      return approximate([](T a) { return std::sin(a); });
    }
    if (statement.is("cos")) {
      return approximate([](T a) { return std::cos(a); });
    }
    if (statement.is("tanh")) {
      return approximate([](T a) { return std::tanh(a); });
    }
  }
  statement.refuse();
}

template <class T>
Operation decodeScalar(Statement &statement) {
  if (statement.is("copysign")) {
    return lanewise<T, T, T>(statement, [](T a, T b) { return std::copysign(b, a); });
  }

  Scalar<T> format{.flush = Flush(statement.take("ftz"))};
  if (statement.take("approx") || statement.take("full")) {
    return decodeApproximate(statement, format);
  }
  if (statement.is("div")) {
    return format.template apply<2>(statement, [](T a, T b) { return a / b; });
  }
  if (statement.is("rcp")) {
    return format.template apply<1>(statement, [](T a) { return 1 / a; });
  }
  if (statement.is("sqrt")) {
    return format.template apply<1>(statement, [](T a) { return std::sqrt(a); });
  }

  // Since Blackwell, min and max may have three inputs.
  if constexpr (std::is_same_v<T, float>) {
    if ((statement.is("min") || statement.is("max")) && statement.operandCount() == 4) {
      return format.template apply<3>(statement, Extremum<T>(statement));
    }
  }
  return decodeBasic(statement, format);
}

// decodeMixed handles Blackwell's instructions such as add.f32.bf16, in which all inputs but the last have 16 bits.
template <auto widen>
Operation decodeMixed(Statement &statement) {
  if (statement.is("add")) {
    return lanewise<float, u32, float>(statement, [](u32 a, float c) { return canonical(widen(a) + c); });
  }
  if (statement.is("sub")) {
    return lanewise<float, u32, float>(statement, [](u32 a, float c) { return canonical(widen(a) - c); });
  }
  if (statement.is("fma")) {
    return lanewise<float, u32, u32, float>(statement, [](u32 a, u32 b, float c) { return canonical(std::fma(widen(a), widen(b), c)); });
  }
  statement.refuse();
}

}  // namespace

Operation decodeFloat(Statement &statement) {
  Type type = statement.takeType();
  if (type == "bf16" || type == "bf16x2") {
    statement.allow({"rn"});
    return decodeBasic(statement, Halves<fromBF16, toBF16>());
  }
  if (type == "f16" || type == "f16x2") {
    statement.allow({"rn"});
    return decodeBasic(statement, Halves<fromF16, toF16>());
  }

  int rounding = takeRounding(statement);
  if (type == "f32" && statement.take("bf16")) {
    return withRounding(rounding, decodeMixed<fromBF16>(statement));
  }
  if (type == "f32" && statement.take("f16")) {
    return withRounding(rounding, decodeMixed<fromF16>(statement));
  }
  if (type == "f32") {
    return withRounding(rounding, decodeScalar<float>(statement));
  }
  if (type == "f64") {
    return withRounding(rounding, decodeScalar<double>(statement));
  }
  if (type == "f32x2") {
    return withRounding(rounding, decodeSumOrProduct(statement, PairF32{.flush = Flush(statement.take("ftz"))}));
  }
  statement.refuse();
}

}  // namespace ptx
