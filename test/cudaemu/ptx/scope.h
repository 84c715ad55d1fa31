// A Scope knows the names in a kernel, and gives each operand a place in the register file.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "program.h"

namespace ptx {

// Nested blocks have no scope of their own: a declaration replaces any earlier one of its name. That suffices, because
// compilers use blocks only for temporaries such as "{ .reg .b16 tmp; ... }".
class Scope {
 public:
  explicit Scope(RegisterFile &file) : file_(file) {}

  // declareRegisters takes a declaration such as ".reg .b32 %r<12>" or ".reg .b16 low, high".
  void declareRegisters(std::string_view declaration);

  // declareVariable makes a name stand for an address in the variable's own state space.
  void declareVariable(const std::string &name, u64 address);
  bool isVariable(std::string_view name) const;

  // resolve returns the register of an operand. A number, a variable or the sink "_" gets the given width.
  Register resolve(std::string_view operand, bool isWide);

 private:
  template <class T>
  using ByName = std::map<std::string, T, std::less<>>;

  Register newRegister(bool isWide);
  Register constant(u64 value, bool isWide);
  Register special(std::string_view name);

  RegisterFile &file_;
  ByName<Register> registers_;
  ByName<bool> isWideByPrefix_;  // It has "%r" for "%r<12>". Such registers get their place when they are first used.
  ByName<u64> addresses_;
  std::map<std::pair<u64, bool>, Register> constants_;
};

}  // namespace ptx
