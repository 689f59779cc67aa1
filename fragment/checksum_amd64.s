//go:build !purego

#include "textflag.h"

// A block has four quarters of 64 bytes. The first and the third go through the CRC32
// instruction, the second and the fourth are folded by carry-less multiplication: a
// processor does both at once. The register after some bytes, added to the four bytes that
// follow, stands for them: so Y0 to Y3 are a block, with zeros for its first and third
// quarter, that has the same remainder as all blocks so far.

#define QUARTER(at, base, r) \
	CRC32Q (at+0)(base), r;  \
	CRC32Q (at+8)(base), r;  \
	CRC32Q (at+16)(base), r; \
	CRC32Q (at+24)(base), r; \
	CRC32Q (at+32)(base), r; \
	CRC32Q (at+40)(base), r; \
	CRC32Q (at+48)(base), r; \
	CRC32Q (at+56)(base), r

#define FOLD(at, y) \
	VPCLMULQDQ $0x00, Y4, y, Y5; \
	VPCLMULQDQ $0x11, Y4, y, y;  \
	VPXOR      at(SI), Y5, Y5;   \
	VPXOR      Y5, y, y

#define CARRY(r, y) \
	VMOVD r, X5;    \
	VPXOR Y5, y, y; \
	XORL  r, r

// How far ahead memory is asked for. Past the end that does no harm.
#define AHEAD 2048

// func checksumFold(register uint32, p *byte, blocks int, keys *[2]uint64) uint32
TEXT ·checksumFold(SB), NOSPLIT, $192-36
	MOVL           register+0(FP), AX
	MOVQ           p+8(FP), SI
	MOVQ           blocks+16(FP), CX
	MOVQ           keys+24(FP), DX
	VBROADCASTI128 (DX), Y4
	XORL           BX, BX
	VPXOR          Y0, Y0, Y0
	VPXOR          Y1, Y1, Y1
	VPXOR          Y2, Y2, Y2
	VPXOR          Y3, Y3, Y3

block:
	PREFETCHT0 (AHEAD+0)(SI)
	PREFETCHT0 (AHEAD+64)(SI)
	PREFETCHT0 (AHEAD+128)(SI)
	PREFETCHT0 (AHEAD+192)(SI)
	QUARTER(0, SI, AX)
	FOLD(64, Y0)
	FOLD(96, Y1)
	QUARTER(128, SI, BX)
	FOLD(192, Y2)
	FOLD(224, Y3)
	CARRY(AX, Y0)
	CARRY(BX, Y2)
	ADDQ       $256, SI
	DECQ       CX
	JNZ        block

	// The register of that one block. Zeros at its start leave it at zero.
	VPXOR   Y5, Y5, Y5
	VMOVDQU Y0, 0(SP)
	VMOVDQU Y1, 32(SP)
	VMOVDQU Y5, 64(SP)
	VMOVDQU Y5, 96(SP)
	VMOVDQU Y2, 128(SP)
	VMOVDQU Y3, 160(SP)
	VZEROUPPER
	QUARTER(0, SP, AX)
	QUARTER(64, SP, AX)
	QUARTER(128, SP, AX)
	MOVL    AX, ret+32(FP)
	RET
