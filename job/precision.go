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

// CheckBaseBits returns an error unless a file's base_bits is a value of BaseBits.
func CheckBaseBits(bits int) error {
	if bits != 0 && bits != 4 && bits != 8 {
		return fmt.Errorf("base_bits is %d; expected 4, 8, or none", bits)
	}
	return nil
}

// BaseNote tells the user the precision in which the base model is used, for a result that was trained on a base
// model quantized to this many bits. It returns "" if bits is 0.
func BaseNote(bits int, unquantized bool) string {
	switch {
	case bits == 0:
		return ""
	case unquantized:
		return fmt.Sprintf("the base model is used unquantized, although training used it in %d bits", bits)
	}
	return fmt.Sprintf("the base model is used in %d bits, as in training", bits)
}
