package tokenizer

import (
	"fmt"
	"time"

	"carillon/internal/bounded"
)

// A tokenizer's files are untrusted. These limits keep them from hanging the program or exhausting its memory,
// both while they are read and while a text is processed.
const (
	maxFile       = bounded.Tokenizer // bytes of a file
	maxVocab      = 1 << 22           // number of token ids
	maxVocabText  = 32 << 20          // bytes of all tokens together
	maxToken      = 1024              // bytes of a token
	maxSteps      = 100               // components in a Sequence
	maxSequences  = 4                 // nesting depth of Sequences
	maxSpecial    = 1000              // special tokens around a text
	maxExtra      = 10_000            // T5's sentinel tokens (extra_ids), usually 100
	maxExpression = 16 << 10          // bytes of a regular expression
	maxGrowth     = 64                // factor by which normalizing or decoding may lengthen a text
)

// These limits are variables so that tests can lower them.
var (
	maxMatchTime = 10 * time.Second // time for one match of a regular expression
	maxPiece     = 64 << 20         // bytes of a decoded piece
)

// limitError is the value with which a normalizer, pre-tokenizer or decoder panics if it needs too much time or
// memory. The Tokenizer recovers from the panic, and reports the error through Err.
type limitError struct{ error }

// checkGrowth panics with a limitError if normalizing or decoding has made a text too long. Otherwise a file
// could exhaust the memory with a chain of replacements that each double the text.
func checkGrowth(oldLen, newLen int) {
	if newLen > 256+maxGrowth*oldLen {
		err := fmt.Errorf("the tokenizer produces %d bytes from a text of %d; the limit is a factor of %d", newLen, oldLen, maxGrowth)
		panic(limitError{error: err})
	}
}

// Err returns an error if the tokenizer needed too much time or memory for a text. Then the ids
// and texts that it has returned are incomplete, and must not be used.
func (t *Tokenizer) Err() error {
	if err := t.err.Load(); err != nil {
		return *err
	}
	return nil
}

// recoverLimit recovers from the panic of a step that exceeded a limit, and records it for Err. It must be deferred.
func (t *Tokenizer) recoverLimit() {
	p := recover()
	if p == nil {
		return
	}

	e, ok := p.(limitError)
	if !ok {
		panic(p)
	}

	err := e.error
	t.err.CompareAndSwap(nil, &err)
}

// checkToken returns an error if a token is too long.
func checkToken(name string) error {
	if len(name) > maxToken {
		return fmt.Errorf("token %.40q... has %d bytes; the limit is %d", name, len(name), maxToken)
	}
	return nil
}
