package job

import "fmt"

// BaseBits returns the bits to which the base model is quantized: 4, 8, or 0 if it is not.
func (s Model) BaseBits() int {
	switch {
	case s.LoadIn4Bit:
		return 4
	case s.LoadIn8Bit:
		return 8
	}
	return 0
}

// CheckBaseBits validates the base_bits field of a stored result, which must be 0, 4 or 8.
func CheckBaseBits(bits int) error {
	if bits != 0 && bits != 4 && bits != 8 {
		return fmt.Errorf("base_bits is %d; expected 4, 8, or none", bits)
	}
	return nil
}

// BaseNote returns a message that compares the base model's current precision with its precision in training.
// bits is the quantization used in training, and unquantized says that the model is now loaded without it. If bits
// is 0, there is nothing to report, and BaseNote returns "".
func BaseNote(bits int, unquantized bool) string {
	switch {
	case bits == 0:
		return ""
	case unquantized:
		return fmt.Sprintf("the base model is used unquantized, although training used it in %d bits", bits)
	}
	return fmt.Sprintf("the base model is used in %d bits, as in training", bits)
}
