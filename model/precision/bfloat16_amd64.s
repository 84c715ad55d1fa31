#include "textflag.h"

// ROUND is bfloat16.FromFloat32 for eight values: it rounds to nearest even, and truncates NaN and infinity.
// Y0 has ones, Y1 0x7fff, and Y2 the exponent field.
#define ROUND(Y) \
	VPSRLD   $16, Y, Y5 \
	VPAND    Y0, Y5, Y5 \
	VPADDD   Y1, Y5, Y5 \
	VPAND    Y2, Y, Y6  \
	VPCMPEQD Y2, Y6, Y6 \
	VPANDN   Y5, Y6, Y5 \
	VPADDD   Y5, Y, Y   \
	VPSRLD   $16, Y, Y

// func toBFloat16AVX2(half *bfloat16.BFloat16, x *float32, n int)
TEXT ·toBFloat16AVX2(SB), NOSPLIT, $0-24
	MOVQ     half+0(FP), DI
	MOVQ     x+8(FP), SI
	MOVQ     n+16(FP), CX
	VPCMPEQD Y2, Y2, Y2
	VPSRLD   $31, Y2, Y0
	VPSRLD   $17, Y2, Y1
	VPSRLD   $24, Y2, Y2
	VPSLLD   $23, Y2, Y2

sixteen:
	VMOVDQU   (SI), Y3
	VMOVDQU   32(SI), Y4
	ROUND(Y3)
	ROUND(Y4)
	VPACKUSDW Y4, Y3, Y3
	VPERMQ    $0xd8, Y3, Y3 // VPACKUSDW interleaves the halves of its inputs.
	VMOVDQU   Y3, (DI)
	ADDQ      $64, SI
	ADDQ      $32, DI
	SUBQ      $16, CX
	JNZ       sixteen
	VZEROUPPER
	RET
