#include "textflag.h"

// func load(lines []*byte) byte
TEXT ·load(SB), NOSPLIT, $0-25
	MOVQ lines_base+0(FP), SI
	MOVQ lines_len+8(FP), CX
	JMP  next

loop:
	MOVQ       (SI), AX
	PREFETCHT1 (AX)
	ADDQ       $8, SI

next:
	DECQ CX
	JGE  loop
	MOVB $0, ret+24(FP)
	RET
