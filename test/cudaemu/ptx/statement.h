// A Statement is the text of one instruction while it is decoded, such as "add.rn.f32 %r3, %r1, %r2".
//
// A decoder takes the modifiers and the operands that it implements. Whatever is left over makes the kernel unsupported,
// so nothing can be ignored by accident.
#pragma once

#include <initializer_list>
#include <string_view>
#include <utility>
#include <vector>

#include "syntax.h"
#include "warp.h"

namespace ptx {

class Scope;

// An Address is an operand such as [%rd1+16] ("Addresses as Operands").
struct Address {
  Register base;
  s64 offset = 0;
  bool isUniform = false;  // The base is a variable, so all lanes have the same address.
};

class Statement {
 public:
  // The text has no guard and no semicolon, and must outlive the statement.
  Statement(std::string_view text, Scope &scope);

  std::string_view opcode() const {
    return opcode_;
  }

  bool is(std::string_view opcode) const;

  // take removes a modifier, which is named without its dot, and reports whether it was there.
  bool take(std::string_view modifier);

  // allow removes modifiers that make no difference to the emulator.
  void allow(std::initializer_list<std::string_view> modifiers);

  // nextType returns the first of the modifiers that is a type. takeType also removes it, and throws if there is none.
  std::optional<Type> nextType() const;
  Type takeType();

  size_t operandCount() const {
    return operands_.size();
  }

  bool isVector(size_t index) const;

  // text returns an operand as it is written, such as a label.
  std::string_view text(size_t index);

  // operand returns an operand's register, and throws unless it has the given width.
  Register operand(size_t index, bool isWide);

  // elements returns the registers of a vector "{a, b}", of a pair "d|p", or of a single operand. Only constants get the
  // given width, because ld, st and cvt accept registers that are wider than their type ("Operand Size Exceeding
  // Instruction-Type Size").
  std::vector<Register> elements(size_t index, bool isWide);

  Address address(size_t index);

  // refuse throws the error for an opcode that is not emulated, or not with these modifiers.
  [[noreturn]] void refuse() const;

  // finish throws if a modifier or an operand has not been taken.
  void finish() const;

 private:
  Scope &scope_;
  std::string_view mnemonic_;  // It is the opcode with all its modifiers.
  std::string_view opcode_;
  std::vector<std::string_view> modifiers_;
  std::vector<std::string_view> operands_;
  std::vector<bool> isOperandTaken_;
};

// A Source is a register that an operation reads as values of type T.
template <class T>
struct Source {
  Register cells;
};

// mapLanes returns the operation that sets the destination to f(sources...) in each active lane.
template <class Destination, class F, class... Types>
Operation mapLanes(F f, Register destination, Source<Types>... sources) {
  return [=](Warp &warp) { warp.map<Destination, Types...>(destination, f, warp.cells<Types>(sources.cells)...); };
}

// lanewise returns the operation "d = f(a, b, ...)" in each lane, for the operands "d, a, b, ...". Its template arguments are
// the types of those operands. As with Warp::assign, f must accept any bits.
template <class Destination, class... Types, class F>
Operation lanewise(Statement &statement, F f) {
  Register destination = statement.operand(0, sizeof(Destination) == 8);
  return [&]<size_t... I>(std::index_sequence<I...>) {
    return mapLanes<Destination>(f, destination, Source<Types>{statement.operand(1 + I, sizeof(Types) == 8)}...);
  }(std::index_sequence_for<Types...>());
}

}  // namespace ptx
