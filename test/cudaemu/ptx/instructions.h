// Each of these functions decodes a family of instructions. To add an instruction, implement it in its family's file, and
// give its opcode a row in the table of decode.cc.
#pragma once

#include "statement.h"

namespace ptx {

Operation decodeInteger(Statement &);         // integer.cc
Operation decodeLogic(Statement &);           // bitwise.cc
Operation decodeShift(Statement &);           // bitwise.cc
Operation decodeBitField(Statement &);        // bitwise.cc
Operation decodePrmt(Statement &);            // bitwise.cc
Operation decodeFloat(Statement &);           // float.cc
Operation decodeSetp(Statement &);            // compare.cc
Operation decodeSelp(Statement &);            // compare.cc
Operation decodeCvt(Statement &);             // convert.cc
Operation decodeMov(Statement &);             // move.cc
Operation decodeShfl(Statement &);            // move.cc
Operation decodeLd(Statement &);              // memory.cc
Operation decodeSt(Statement &);              // memory.cc
Operation decodeCvta(Statement &);            // memory.cc
Operation decodeMatrixTransfer(Statement &);  // matrix.cc
Operation decodeAtomic(Statement &);          // reduce.cc
Operation decodeRedux(Statement &);           // reduce.cc

// forIntegerType calls decode.operator()<T>() with the C++ type T of an integer type. An untyped value counts as unsigned.
template <class F>
Operation forIntegerType(Statement &statement, Type type, F decode) {
  if (type.isFloat() || type.isPair()) {
    statement.refuse();
  }

  switch (type.width) {
    case 16:
      return type.isSigned() ? decode.template operator()<s16>() : decode.template operator()<u16>();
    case 32:
      return type.isSigned() ? decode.template operator()<s32>() : decode.template operator()<u32>();
    case 64:
      return type.isSigned() ? decode.template operator()<s64>() : decode.template operator()<u64>();
    default:
      statement.refuse();
  }
}

}  // namespace ptx
