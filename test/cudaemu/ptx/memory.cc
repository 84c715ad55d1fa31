// This file has ld, st and cvta, from the "Data Movement and Conversion Instructions".
#include "access.h"
#include "instructions.h"

namespace ptx {
namespace {

// A Transfer is the operands of an ld or an st: registers whose values lie one after another in memory.
struct Transfer {
  Access access;
  std::vector<Register> registers;
};

// takeVectorLength reads .v2, .v4 or .v8. Since Blackwell a vector may have 256 bits, as .v8.b32 and .v4.b64 do.
size_t takeVectorLength(Statement &statement) {
  if (statement.take("v2")) {
    return 2;
  }
  if (statement.take("v4")) {
    return 4;
  }
  if (statement.take("v8")) {
    return 8;
  }
  return 1;
}

Transfer takeTransfer(Statement &statement, Type type, size_t addressIndex, size_t registersIndex) {
  allowOrderingAndCaching(statement);
  size_t length = takeVectorLength(statement);
  std::vector<Register> registers = statement.elements(registersIndex, type.isWide());
  if (registers.size() != length) {
    refuse("length of the vector", statement.text(registersIndex));
  }

  Access access{.space = takeSpace(statement), .address = statement.address(addressIndex), .size = u32(length * type.width / 8)};
  return {.access = access, .registers = registers};
}

// gather loads element `index` of each active lane. A signed T is extended with its sign to the cell C.
template <class T, class C>
void gather(C *cells, u8 *const *bytes, size_t index, LaneMask active) {
  for (u32 lane : Lanes{active}) {
    cells[lane] = reinterpret_cast<const T *>(bytes[lane])[index];
  }
}

// scatter stores element `index` of each active lane. If lanes have the same address, the last one wins.
template <class T, class C>
void scatter(const C *cells, u8 *const *bytes, size_t index, LaneMask active) {
  for (u32 lane : Lanes{active}) {
    reinterpret_cast<T *>(bytes[lane])[index] = cells[lane];
  }
}

// loadUniform reads once for the whole warp, as it can for a kernel's parameters.
template <class T>
Operation loadUniform(Access access, Register destination) {
  return [=](Warp &warp) {
    T value = *reinterpret_cast<const T *>(access.locate(warp, 0));
    if (destination.isWide) {
      warp.assign<u64>(destination, [value](u32) { return value; });
    } else {
      warp.assign<u32>(destination, [value](u32) { return value; });
    }
  };
}

template <class T>
Operation load(const Transfer &transfer) {
  bool isUniform = transfer.access.address.isUniform && transfer.access.space == Space::Param;
  if (isUniform && transfer.registers.size() == 1) {
    return loadUniform<T>(transfer.access, transfer.registers[0]);
  }

  return [transfer](Warp &warp) {
    u8 *bytes[kWarpSize];
    transfer.access.locateActive(warp, bytes);
    for (size_t i = 0; i < transfer.registers.size(); i++) {
      Register destination = transfer.registers[i];
      if (destination.isWide) {
        gather<T>(warp.cells<u64>(destination), bytes, i, warp.active);
      } else {
        gather<T>(warp.cells<u32>(destination), bytes, i, warp.active);
      }
    }
  };
}

template <class T>
Operation store(const Transfer &transfer) {
  return [transfer](Warp &warp) {
    u8 *bytes[kWarpSize];
    transfer.access.locateActive(warp, bytes);
    for (size_t i = 0; i < transfer.registers.size(); i++) {
      Register source = transfer.registers[i];
      if (source.isWide) {
        scatter<T>(warp.cells<u64>(source), bytes, i, warp.active);
      } else {
        scatter<T>(warp.cells<u32>(source), bytes, i, warp.active);
      }
    }
  };
}

}  // namespace

Operation decodeLd(Statement &statement) {
  Type type = statement.takeType();
  Transfer transfer = takeTransfer(statement, type, 1, 0);

  switch (type.width) {
    case 8:
      return type.isSigned() ? load<s8>(transfer) : load<u8>(transfer);
    case 16:
      return type.isSigned() ? load<s16>(transfer) : load<u16>(transfer);
    case 32:
      return type.isSigned() ? load<s32>(transfer) : load<u32>(transfer);
    case 64:
      return load<u64>(transfer);
    default:
      statement.refuse();
  }
}

Operation decodeSt(Statement &statement) {
  Type type = statement.takeType();
  Transfer transfer = takeTransfer(statement, type, 0, 1);
  if (transfer.access.space == Space::Param) {
    statement.refuse();  // It would pass an argument to a function.
  }

  switch (type.width) {
    case 8:
      return store<u8>(transfer);
    case 16:
      return store<u16>(transfer);
    case 32:
      return store<u32>(transfer);
    case 64:
      return store<u64>(transfer);
    default:
      statement.refuse();
  }
}

Operation decodeCvta(Statement &statement) {
  Space space = takeSpace(statement);
  if (space == Space::Param || statement.takeType() != "u64") {
    statement.refuse();
  }

  // Flipping the window's bit converts in both directions. A global address is its own generic address.
  statement.allow({"to"});
  u64 window = space == Space::Shared ? kSharedWindow : space == Space::Local ? kLocalWindow : 0;
  return lanewise<u64, u64>(statement, [window](u64 a) { return a ^ window; });
}

}  // namespace ptx
