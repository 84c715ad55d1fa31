// This file resolves operands: registers, special registers, numbers, and the addresses of variables.
#include "scope.h"

#include "syntax.h"

namespace ptx {

void Scope::declareRegisters(std::string_view declaration) {
  // The type may follow ".reg" without a blank.
  std::vector<std::string_view> words = split(declaration.substr(std::string_view(".reg").size()), " \t\n,");
  std::optional<Type> type = findType(words.at(0).substr(1));
  if (!type) {
    refuse("type", words[0]);
  }

  for (size_t i = 1; i < words.size(); i++) {
    size_t count = words[i].find('<');
    std::string name(words[i].substr(0, count));
    if (count == std::string_view::npos) {
      registers_[name] = newRegister(type->isWide());
    } else {
      isWideByPrefix_[name] = type->isWide();
    }
  }
}

void Scope::declareVariable(const std::string &name, u64 address) {
  addresses_[name] = address;
}

bool Scope::isVariable(std::string_view name) const {
  return addresses_.contains(name);
}

Register Scope::resolve(std::string_view operand, bool isWide) {
  if (auto known = registers_.find(operand); known != registers_.end()) {
    return known->second;
  }
  if (operand == "_") {
    return newRegister(isWide);
  }
  if (isNumber(operand)) {
    return constant(parseNumber(operand), isWide);
  }

  size_t plus = operand.find('+');
  if (auto variable = addresses_.find(operand.substr(0, plus)); variable != addresses_.end()) {
    u64 offset = plus == operand.npos ? 0 : parseNumber(operand.substr(plus + 1));
    return constant(variable->second + offset, isWide);
  }

  auto family = isWideByPrefix_.find(operand.substr(0, operand.find_last_not_of("0123456789") + 1));
  Register result = family != isWideByPrefix_.end() ? newRegister(family->second) : special(operand);
  registers_.emplace(operand, result);
  return result;
}

Register Scope::newRegister(bool isWide) {
  Register result{.offset = file_.bytes, .isWide = isWide};
  file_.bytes += kWarpSize * (isWide ? sizeof(u64) : sizeof(u32));
  return result;
}

Register Scope::constant(u64 value, bool isWide) {
  auto [entry, isNew] = constants_.try_emplace({value, isWide});
  if (isNew) {
    entry->second = newRegister(isWide);
    file_.constants.push_back({.cells = entry->second, .value = value});
  }
  return entry->second;
}

Register Scope::special(std::string_view name) {
  static constexpr std::pair<std::string_view, SpecialRegister::Kind> kKinds[] = {
      {"%tid", SpecialRegister::Tid},       {"%ntid", SpecialRegister::Ntid},     {"%ctaid", SpecialRegister::Ctaid},
      {"%nctaid", SpecialRegister::Nctaid}, {"%laneid", SpecialRegister::LaneId}, {"%warpid", SpecialRegister::WarpId},
  };

  bool hasAxis = name.ends_with(".x") || name.ends_with(".y") || name.ends_with(".z");
  std::string_view stem = hasAxis ? name.substr(0, name.size() - 2) : name;
  for (auto [known, kind] : kKinds) {
    if (stem == known) {
      Register cells = newRegister(false);
      file_.specials.push_back({.cells = cells, .kind = kind, .axis = hasAxis ? name.back() - 'x' : 0});
      return cells;
    }
  }
  refuse("operand", name);
}

}  // namespace ptx
