// This file has ldmatrix and stmatrix ("Warp-level Matrix Load Instruction" and "Store Instruction"). XLA's Triton kernels use
// them to exchange values through shared memory, even where they multiply no matrices.
//
// They move one, two or four matrices of 8 x 8 elements of 16 bits. Lane 8m + r has the address of row r of matrix m.
// Each matrix is spread over one register: lane 4r + c has the elements 2c and 2c + 1 of row r.
#include "access.h"
#include "instructions.h"

namespace ptx {
namespace {

constexpr u32 kRows = 8;
constexpr u32 kRowBytes = 16;

size_t takeMatrixCount(Statement &statement) {
  if (statement.take("x1")) {
    return 1;
  }
  if (statement.take("x2")) {
    return 2;
  }
  if (statement.take("x4")) {
    return 4;
  }
  statement.refuse();
}

}  // namespace

Operation decodeMatrixTransfer(Statement &statement) {
  if (!statement.take("m8n8") || !statement.take("b16")) {
    statement.refuse();
  }
  statement.allow({"aligned"});
  bool isLoad = statement.is("ldmatrix");
  bool isTransposed = statement.take("trans");

  size_t registersIndex = isLoad ? 0 : 1;
  std::vector<Register> registers = statement.elements(registersIndex, false);
  if (registers.size() != takeMatrixCount(statement)) {
    refuse("length of the vector", statement.text(registersIndex));
  }
  Access access{.space = takeSpace(statement), .address = statement.address(isLoad ? 1 : 0), .size = kRowBytes};

  return [=](Warp &warp) {
    if (warp.active != kAllLanes) {
      throw Fault{LAUNCH_FAILED, "an instruction for a whole warp lacks threads"};
    }

    // All rows are located first, because a load may overwrite the register that has the addresses.
    u16 *rows[kWarpSize];
    for (u32 lane = 0; lane < kRows * registers.size(); lane++) {
      rows[lane] = reinterpret_cast<u16 *>(access.locate(warp, lane));
    }

    for (size_t matrix = 0; matrix < registers.size(); matrix++) {
      u16 *const *matrixRows = rows + kRows * matrix;
      u16 *elements = reinterpret_cast<u16 *>(warp.cells<u32>(registers[matrix]));
      for (u32 row = 0; row < kRows; row++) {
        for (u32 column = 0; column < kRows; column++) {
          u16 &inRegister = elements[row * kRows + column];
          u16 &inMemory = isTransposed ? matrixRows[column][row] : matrixRows[row][column];
          if (isLoad) {
            inRegister = inMemory;
          } else {
            inMemory = inRegister;
          }
        }
      }
    }
  };
}

}  // namespace ptx
