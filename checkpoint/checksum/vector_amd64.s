#include "go_asm.h"
#include "textflag.h"

// PRODUCTS adds the products of one register of values at the offset AT to the sums EVEN and ODD. A and B are scratch registers.
#define PRODUCTS(AT, A, B, EVEN, ODD) \
	VMOVUPS  AT(SI), A     \
	VPSRLQ   $32, A, B     \
	VPMULUDQ AT(R8), A, A  \
	VPMULUDQ AT(R9), B, B  \
	VPADDQ   A, EVEN, EVEN \
	VPADDQ   B, ODD, ODD

// NEXT moves on by 32 values, and loops until the row has ended. The processor's own prefetching stops at the end of a page.
#define NEXT \
	PREFETCHT1 2048(SI) \
	PREFETCHT1 2112(SI) \
	ADDQ       $128, SI \
	ADDQ       $128, R8 \
	ADDQ       $128, R9 \
	SUBQ       $32, CX  \
	JNZ        loop

// TOTAL adds up the four numbers of Y0 in AX.
#define TOTAL \
	VEXTRACTI128 $1, Y0, X1    \
	VPADDQ       X1, X0, X0    \
	VPSHUFD      $0xee, X0, X1 \
	VPADDQ       X1, X0, X0    \
	VMOVQ        X0, AX        \
	VZEROUPPER

// func dotAVX2(x *[Row]float32, even, odd *[Row]uint32) uint64
TEXT ·dotAVX2(SB), NOSPLIT, $0-32
	MOVQ  x+0(FP), SI
	MOVQ  even+8(FP), R8
	MOVQ  odd+16(FP), R9
	MOVQ  $const_Row, CX
	VPXOR Y0, Y0, Y0
	VPXOR Y1, Y1, Y1

loop:
	PRODUCTS(0, Y2, Y3, Y0, Y1)
	PRODUCTS(32, Y2, Y3, Y0, Y1)
	PRODUCTS(64, Y2, Y3, Y0, Y1)
	PRODUCTS(96, Y2, Y3, Y0, Y1)
	NEXT

	VPADDQ Y1, Y0, Y0
	TOTAL
	MOVQ   AX, ret+24(FP)
	RET

// func dotAVX512(x *[Row]float32, even, odd *[Row]uint32) uint64
TEXT ·dotAVX512(SB), NOSPLIT, $0-32
	MOVQ  x+0(FP), SI
	MOVQ  even+8(FP), R8
	MOVQ  odd+16(FP), R9
	MOVQ  $const_Row, CX
	VPXOR Y0, Y0, Y0
	VPXOR Y1, Y1, Y1

loop:
	PRODUCTS(0, Z2, Z3, Z0, Z1)
	PRODUCTS(64, Z2, Z3, Z0, Z1)
	NEXT

	VPADDQ        Z1, Z0, Z0
	VEXTRACTI64X4 $1, Z0, Y1
	VPADDQ        Y1, Y0, Y0
	TOTAL
	MOVQ          AX, ret+24(FP)
	RET
