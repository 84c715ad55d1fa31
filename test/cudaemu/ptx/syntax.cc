// This file parses lists, numbers, types and declarations.
#include "syntax.h"

#include <cstdlib>
#include <stdexcept>

namespace ptx {

void refuse(std::string_view kind, std::string_view name) {
  throw std::runtime_error("unknown " + std::string(kind) + " \"" + std::string(name) + "\"");
}

std::string_view trim(std::string_view text) {
  size_t first = text.find_first_not_of(kBlanks);
  if (first == text.npos) {
    return {};
  }
  return text.substr(first, text.find_last_not_of(kBlanks) - first + 1);
}

std::vector<std::string_view> split(std::string_view text, std::string_view separators) {
  std::vector<std::string_view> parts;
  size_t start = 0;
  auto cut = [&](size_t end) {
    std::string_view part = trim(text.substr(start, end - start));
    if (!part.empty()) {
      parts.push_back(part);
    }
    start = end + 1;
  };

  int depth = 0;
  for (size_t i = 0; i < text.size(); i++) {
    if (text[i] == '{' || text[i] == '[') {
      depth++;
    } else if (text[i] == '}' || text[i] == ']') {
      depth--;
    } else if (depth == 0 && separators.find(text[i]) != separators.npos) {
      cut(i);
    }
  }
  cut(text.size());
  return parts;
}

bool isNumber(std::string_view text) {
  return text.find_first_of("-0123456789") == 0;
}

u64 parseNumber(std::string_view text) {
  bool isFloat = text.starts_with("0f") || text.starts_with("0F") || text.starts_with("0d") || text.starts_with("0D");
  std::string digits(isFloat ? text.substr(2) : text);
  if (digits.ends_with('U')) {
    digits.pop_back();
  }

  char *end = nullptr;
  u64 value = std::strtoull(digits.c_str(), &end, isFloat ? 16 : 0);  // A negative number wraps around.
  if (digits.empty() || *end != '\0') {
    refuse("number", text);
  }
  return value;
}

std::optional<Type> findType(std::string_view name) {
  // clang-format off
  static constexpr Type kTypes[] = {
      {"b8", Type::Untyped, 8},   {"b16", Type::Untyped, 16},    {"b32", Type::Untyped, 32},  {"b64", Type::Untyped, 64},
      {"u8", Type::Unsigned, 8},  {"u16", Type::Unsigned, 16},   {"u32", Type::Unsigned, 32}, {"u64", Type::Unsigned, 64},
      {"s8", Type::Signed, 8},    {"s16", Type::Signed, 16},     {"s32", Type::Signed, 32},   {"s64", Type::Signed, 64},
      {"f16", Type::Float, 16},   {"bf16", Type::Float, 16},     {"f32", Type::Float, 32},    {"f64", Type::Float, 64},
      {"f16x2", Type::Float, 32}, {"bf16x2", Type::Float, 32},   {"f32x2", Type::Float, 64},
      {"s16x2", Type::Signed, 32}, {"u16x2", Type::Unsigned, 32}, {"pred", Type::Predicate, 1},
  };
  // clang-format on
  for (const Type &type : kTypes) {
    if (type == name) {
      return type;
    }
  }
  return std::nullopt;
}

Variable parseVariable(std::string_view declaration) {
  Variable variable;
  std::vector<std::string_view> words = split(declaration, kBlanks);

  bool isPointer = false;  // After .ptr, .align describes what the parameter points to.
  for (size_t i = 0; i + 1 < words.size(); i++) {
    if (words[i] == ".ptr") {
      isPointer = true;
    } else if (words[i] == ".align" && !isPointer) {
      variable.alignment = parseNumber(words[i + 1]);
    } else if (std::optional<Type> type = findType(words[i].substr(1))) {
      variable.elementSize = type->width / 8;
    } else if (words[i] == ".v2" || words[i] == ".v4") {
      refuse("declaration", declaration);
    }
  }
  if (variable.elementSize == 0) {
    refuse("declaration", declaration);
  }
  variable.alignment = std::max(variable.alignment, variable.elementSize);

  std::string_view last = words.back();
  size_t bracket = last.find('[');
  variable.name = last.substr(0, bracket);
  if (bracket == last.npos) {
    variable.size = variable.elementSize;
  } else if (last.ends_with("[]")) {
    variable.isUnsized = true;
  } else {
    variable.size = variable.elementSize * parseNumber(last.substr(bracket + 1, last.size() - bracket - 2));
  }
  return variable;
}

u32 place(const Variable &variable, u32 &end) {
  u32 offset = (end + variable.alignment - 1) / variable.alignment * variable.alignment;
  end = offset + variable.size;
  return offset;
}

}  // namespace ptx
