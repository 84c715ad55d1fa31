// These are the pieces of PTX's syntax that both modules and kernels have: lists, numbers, types and declarations.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "../emulator.h"

namespace ptx {

constexpr std::string_view kBlanks = " \t\r\n";

// refuse throws the std::exception which says that something is not emulated, such as the "modifier" "sat".
[[noreturn]] void refuse(std::string_view kind, std::string_view name);

// trim removes the blanks at both ends.
std::string_view trim(std::string_view text);

// split cuts the text at the separators that are outside of braces and brackets. The parts are trimmed, and none is empty.
std::vector<std::string_view> split(std::string_view text, std::string_view separators);

// isNumber reports whether an operand is a number rather than a name.
bool isNumber(std::string_view text);

// parseNumber returns the bits of an integer, or of a float in the exact forms 0f3F800000 and 0d3FF0000000000000 ("Constants").
u64 parseNumber(std::string_view text);

// A Type is one of the "Fundamental Types", or a packed pair such as bf16x2.
struct Type {
  enum Kind {
    Predicate,
    Untyped,
    Unsigned,
    Signed,
    Float
  };

  std::string_view name;
  Kind kind;
  int width;  // It counts the bits of the whole value, so those of both elements of a pair.

  bool operator==(std::string_view other) const {
    return name == other;
  }

  bool isFloat() const {
    return kind == Float;
  }

  bool isSigned() const {
    return kind == Signed;
  }

  bool isWide() const {
    return width == 64;
  }

  bool isPair() const {
    return name.ends_with("x2");
  }
};

// findType returns the type with a name such as "u32", which has no leading dot.
std::optional<Type> findType(std::string_view name);

// A Variable is a parameter, or a variable in global, shared or local memory. Its sizes are in bytes.
struct Variable {
  std::string name;
  u64 elementSize = 0;
  u64 size = 0;
  u64 alignment = 1;
  bool isUnsized = false;  // It is declared with [], as dynamic shared memory is.
};

// parseVariable reads a declaration such as ".shared .align 4 .b8 tile[4224]".
Variable parseVariable(std::string_view declaration);

// place appends a variable to a memory that has `end` bytes so far, and returns its offset.
u32 place(const Variable &variable, u32 &end);

}  // namespace ptx
