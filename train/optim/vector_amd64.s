#include "go_asm.h"
#include "textflag.h"

DATA magnitude<>(SB)/4, $0x7fffffff
GLOBL magnitude<>(SB), RODATA, $4

DATA tiny<>(SB)/4, $0x0d800000
GLOBL tiny<>(SB), RODATA, $4

// FLUSH sets the elements of X to zero whose magnitude is less than Tiny.
#define FLUSH(X) \
	VANDPS Y13, X, Y15       \
	VCMPPS $5, Y14, Y15, Y15 \
	VANDPS Y15, X, X

// func applyAVX(w, grad, m, v *float32, n int, c *constants)
TEXT ·applyAVX(SB), NOSPLIT, $0-48
	MOVQ         w+0(FP), DI
	MOVQ         grad+8(FP), SI
	MOVQ         m+16(FP), R8
	MOVQ         v+24(FP), R9
	MOVQ         n+32(FP), CX
	MOVQ         c+40(FP), AX
	VBROADCASTSS constants_clip(AX), Y0
	VBROADCASTSS constants_keep(AX), Y1
	VBROADCASTSS constants_b1(AX), Y2
	VBROADCASTSS constants_c1(AX), Y3
	VBROADCASTSS constants_b2(AX), Y4
	VBROADCASTSS constants_c2(AX), Y5
	VBROADCASTSS constants_step(AX), Y6
	VBROADCASTSS constants_root(AX), Y7
	VBROADCASTSS constants_eps(AX), Y8
	VBROADCASTSS magnitude<>(SB), Y13
	VBROADCASTSS tiny<>(SB), Y14

eight:
	PREFETCHT1 2048(DI) // The processor's own prefetching stops at the end of a page.
	PREFETCHT1 2048(R8)
	PREFETCHT1 2048(R9)

	VMULPS  (SI), Y0, Y9   // x = g * clip
	VMULPS  (R8), Y2, Y10
	VMULPS  Y3, Y9, Y11
	VADDPS  Y11, Y10, Y10  // m = b1*m + c1*x
	FLUSH(Y10)
	VMOVUPS Y10, (R8)
	VMULPS  Y9, Y9, Y9
	VMULPS  Y5, Y9, Y9
	VMULPS  (R9), Y4, Y11
	VADDPS  Y9, Y11, Y11   // v = b2*v + c2*x*x
	FLUSH(Y11)
	VMOVUPS Y11, (R9)
	VSQRTPS Y11, Y11
	VDIVPS  Y7, Y11, Y11   // sqrt(v) / root
	VADDPS  Y8, Y11, Y11
	VDIVPS  Y11, Y10, Y10  // m / (... + eps)
	VMULPS  Y6, Y10, Y10
	VMULPS  (DI), Y1, Y12
	VSUBPS  Y10, Y12, Y12  // w = w*keep - step*...
	FLUSH(Y12)
	VMOVUPS Y12, (DI)
	ADDQ    $32, SI
	ADDQ    $32, DI
	ADDQ    $32, R8
	ADDQ    $32, R9
	SUBQ    $8, CX
	JNZ     eight
	VZEROUPPER
	RET

// func divideAVX(values *float32, n int, by float32)
TEXT ·divideAVX(SB), NOSPLIT, $0-20
	MOVQ         values+0(FP), DI
	MOVQ         n+8(FP), CX
	VBROADCASTSS by+16(FP), Y0

eight:
	VMOVUPS (DI), Y1
	VDIVPS  Y0, Y1, Y1
	VMOVUPS Y1, (DI)
	ADDQ    $32, DI
	SUBQ    $8, CX
	JNZ     eight
	VZEROUPPER
	RET

// ADDSQUARE joins a half of A and of B, as HALVES selects them, and adds the squares to SUMS.
#define ADDSQUARE(HALVES, A, B, SUMS) \
	VPERM2F128 HALVES, B, A, Y2 \
	VMULPD     Y2, Y2, Y2       \
	VADDPD     Y2, SUMS, SUMS

// ADDSQUARES adds the squares of four values of each of four blocks to SUMS. It transposes them, so that each element of
// SUMS adds up one block in order.
#define ADDSQUARES(AT, SUMS) \
	VCVTPS2PD (AT)(SI), Y2         \
	VCVTPS2PD (AT+1024)(SI), Y3    \
	VCVTPS2PD (AT+2048)(SI), Y4    \
	VCVTPS2PD (AT+3072)(SI), Y5    \
	VUNPCKLPD Y3, Y2, Y6           \
	VUNPCKHPD Y3, Y2, Y7           \
	VUNPCKLPD Y5, Y4, Y8           \
	VUNPCKHPD Y5, Y4, Y9           \
	ADDSQUARE($0x20, Y6, Y8, SUMS) \
	ADDSQUARE($0x20, Y7, Y9, SUMS) \
	ADDSQUARE($0x31, Y6, Y8, SUMS) \
	ADDSQUARE($0x31, Y7, Y9, SUMS)

// func squaresAVX(sums *[8]float64, values *[8 * block]float32)
TEXT ·squaresAVX(SB), NOSPLIT, $0-16
	MOVQ   sums+0(FP), DI
	MOVQ   values+8(FP), SI
	MOVQ   $const_block, CX
	VXORPD Y0, Y0, Y0
	VXORPD Y1, Y1, Y1

four:
	ADDSQUARES(0, Y0)
	ADDSQUARES(4096, Y1)
	ADDQ $16, SI
	SUBQ $4, CX
	JNZ  four

	VMOVUPD Y0, (DI)
	VMOVUPD Y1, 32(DI)
	VZEROUPPER
	RET
