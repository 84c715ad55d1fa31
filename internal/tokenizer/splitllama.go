package tokenizer

// llama returns the length in bytes of the first word of text. It gives the same result as Llama 3's regular
// expression, but faster. The parameter digits replaces the 3 in \p{N}{1,3}:
//
//	(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}{1,3}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+
func llama(text string, digits int) int {
	if n := contractionAnyCase(text); n > 0 {
		return n
	}

	k, n := kindAt(text)
	switch k {
	case letter:
		return run(text, n, letter)
	case number:
		return digitRun(text, n, digits)
	}

	newline := text[0] == '\r' || text[0] == '\n'
	if n < len(text) && !newline {
		next, size := kindAt(text[n:])
		switch {
		case next == letter:
			return run(text, n+size, letter)
		case next == sign && text[0] == ' ':
			return newlines(text, run(text, n+size, sign))
		}
	}

	if k == sign {
		return newlines(text, run(text, n, sign))
	}
	return lines(text)
}

// contractionAnyCase returns the length of an English contraction such as 're or 'RE at the start of text,
// or 0.
func contractionAnyCase(text string) int {
	if text[0] != '\'' || len(text) < 2 {
		return 0
	}

	const lowerCaseBit = 0x20
	switch text[1] | lowerCaseBit {
	case 's', 't', 'm', 'd':
		return 2
	}

	if len(text) < 3 {
		return 0
	}
	switch [2]byte{text[1] | lowerCaseBit, text[2] | lowerCaseBit} {
	case [2]byte{'r', 'e'}, [2]byte{'v', 'e'}, [2]byte{'l', 'l'}:
		return 3
	}

	// Ignoring case, 's also matches the archaic long s (ſ, two bytes), because its upper case is S.
	if text[1:3] == "ſ" {
		return 3
	}
	return 0
}

// digitRun returns the length in bytes of the digits at the start of text, counting at most limit of them. The
// caller has already found the first digit, which has n bytes.
func digitRun(text string, n, limit int) int {
	for i := 1; i < limit && n < len(text); i++ {
		k, size := kindAt(text[n:])
		if k != number {
			break
		}
		n += size
	}
	return n
}

// newlines returns the end of the run of \r and \n that starts at n.
func newlines(text string, n int) int {
	for n < len(text) && (text[n] == '\r' || text[n] == '\n') {
		n++
	}
	return n
}

// lines returns the length of the first word of a text that starts with a run of white space. If the run contains
// line breaks, the word ends after the last one. Otherwise the run is split as in GPT-2's expression.
func lines(text string) int {
	end := 0
	last := 0 // start of the run's last space
	line := 0 // offset after the last line end
	for end < len(text) {
		k, size := kindAt(text[end:])
		if k != space {
			break
		}
		last = end
		end += size
		if text[last] == '\r' || text[last] == '\n' {
			line = end
		}
	}

	switch {
	case line > 0: // \s*[\r\n]+
		return line
	case end == len(text) || last == 0: // \s+(?!\S), \s+
		return end
	}
	return last // \s+(?!\S) matches all but the last space
}
