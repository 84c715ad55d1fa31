package torchfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// These limits bound the time and the memory for a pickle. A tensor takes about 35 opcodes.
const (
	maxOpcodes = 1 << 21
	maxText    = 1 << 10 // bytes of a string or a name
)

// A value of a pickle is nil, a bool, an int64, a string, a storage, a tensor, or one of these types. Values may form cycles, so
// nothing may traverse or print them recursively.
type (
	tuple  []any
	list   struct{ items []any }
	global string // such as "torch.FloatStorage"
	bigInt string // little-endian

	dict struct {
		initial *list // the pairs that Python 2 gives an OrderedDict's constructor, or nil
		items   []any // each key, followed by its value
	}
)

// unpickler reads the opcodes with which protocols 2 to 5 write a state dict. Python's module pickletools specifies them.
//
// The libraries for Go do not suit untrusted files: gopickle allocates any size that a file declares, and og-rek lacks BUILD.
type unpickler struct {
	rest  []byte
	stack []any
	marks []int // the stack's length at each open MARK
	memo  map[uint64]any
	err   error // the first error, after which all methods are harmless
}

// unpickle returns the value of the pickle at the start of data, and the bytes after it.
func unpickle(data []byte) (value any, rest []byte, err error) {
	u := &unpickler{rest: data, memo: map[uint64]any{}}

	for range maxOpcodes {
		const stop = '.'

		switch opcode := byte(u.number(1)); {
		case u.err != nil:
			return nil, nil, u.err
		case opcode == stop:
			value = u.pop(1)[0]
			return value, u.rest, u.err
		case opcodes[opcode] == nil:
			return nil, nil, fmt.Errorf("the pickle has the opcode %#02x, which no state dict needs", opcode)
		default:
			opcodes[opcode](u)
		}
	}
	return nil, nil, fmt.Errorf("the pickle has more than %d opcodes", maxOpcodes)
}

var opcodes = [256]func(*unpickler){
	0x80: func(u *unpickler) { u.number(1) },                             // PROTO
	0x95: func(u *unpickler) { u.number(8) },                             // FRAME
	'(':  func(u *unpickler) { u.marks = append(u.marks, len(u.stack)) }, // MARK

	'N':  func(u *unpickler) { u.push(nil) },                       // NONE
	0x88: func(u *unpickler) { u.push(true) },                      // NEWTRUE
	0x89: func(u *unpickler) { u.push(false) },                     // NEWFALSE
	'K':  func(u *unpickler) { u.push(int64(u.number(1))) },        // BININT1
	'M':  func(u *unpickler) { u.push(int64(u.number(2))) },        // BININT2
	'J':  func(u *unpickler) { u.push(int64(int32(u.number(4)))) }, // BININT
	0x8a: (*unpickler).long,                                        // LONG1
	'X':  func(u *unpickler) { u.push(u.text(u.number(4))) },       // BINUNICODE
	0x8c: func(u *unpickler) { u.push(u.text(u.number(1))) },       // SHORT_BINUNICODE
	'U':  func(u *unpickler) { u.push(u.text(u.number(1))) },       // SHORT_BINSTRING

	')':  func(u *unpickler) { u.push(tuple{}) },           // EMPTY_TUPLE
	0x85: func(u *unpickler) { u.push(u.pop(1)) },          // TUPLE1
	0x86: func(u *unpickler) { u.push(u.pop(2)) },          // TUPLE2
	0x87: func(u *unpickler) { u.push(u.pop(3)) },          // TUPLE3
	't':  func(u *unpickler) { u.push(u.popMarked()) },     // TUPLE
	']':  func(u *unpickler) { u.push(&list{}) },           // EMPTY_LIST
	'a':  func(u *unpickler) { u.extend(u.pop(1)) },        // APPEND
	'e':  func(u *unpickler) { u.extend(u.popMarked()) },   // APPENDS
	'}':  func(u *unpickler) { u.push(&dict{}) },           // EMPTY_DICT
	's':  func(u *unpickler) { u.setItems(u.pop(2)) },      // SETITEM
	'u':  func(u *unpickler) { u.setItems(u.popMarked()) }, // SETITEMS

	'q':  func(u *unpickler) { u.memo[u.number(1)] = u.top() },         // BINPUT
	'r':  func(u *unpickler) { u.memo[u.number(4)] = u.top() },         // LONG_BINPUT
	0x94: func(u *unpickler) { u.memo[uint64(len(u.memo))] = u.top() }, // MEMOIZE
	'h':  func(u *unpickler) { u.recall(u.number(1)) },                 // BINGET
	'j':  func(u *unpickler) { u.recall(u.number(4)) },                 // LONG_BINGET

	'c':  func(u *unpickler) { u.pushOrFail(globalOf(tuple{u.line(), u.line()})) }, // GLOBAL
	0x93: func(u *unpickler) { u.pushOrFail(globalOf(u.pop(2))) },                  // STACK_GLOBAL
	'R':  func(u *unpickler) { u.pushOrFail(construct(u.pop(2))) },                 // REDUCE
	'Q':  func(u *unpickler) { u.pushOrFail(storageOf(u.pop(1)[0])) },              // BINPERSID
	'b':  (*unpickler).build,                                                       // BUILD
}

var (
	errTruncated = errors.New("the file ends too early; download it again")
	errMalformed = errors.New("the pickle is damaged, or holds no state dict of dense tensors")
)

func (u *unpickler) fail(err error) {
	if u.err == nil {
		u.err = err
	}
}

// text reads n bytes.
func (u *unpickler) text(n uint64) string {
	switch {
	case n > uint64(len(u.rest)):
		u.fail(errTruncated)
		return ""
	case n > maxText:
		u.fail(fmt.Errorf("the pickle has a string of %d bytes; expected names of at most %d", n, maxText))
		return ""
	}

	text := string(u.rest[:n])
	u.rest = u.rest[n:]
	return text
}

func (u *unpickler) line() string {
	line, _, _ := bytes.Cut(u.rest, []byte("\n"))
	text := u.text(uint64(len(line)))
	u.text(1)
	return text
}

// number reads an unsigned integer of up to eight bytes.
func (u *unpickler) number(size uint64) uint64 {
	var b [8]byte
	copy(b[:], u.text(size))
	return binary.LittleEndian.Uint64(b[:])
}

// long reads a signed integer of any size.
func (u *unpickler) long() {
	size := u.number(1)
	if size > 8 {
		u.push(bigInt(u.text(size)))
		return
	}

	unused := 64 - 8*size
	u.push(int64(u.number(size)<<unused) >> unused)
}

func (u *unpickler) push(value any) { u.stack = append(u.stack, value) }

func (u *unpickler) pushOrFail(value any, err error) {
	u.fail(err)
	u.push(value)
}

// pop returns the top n values, or n nils after an error.
func (u *unpickler) pop(n int) tuple {
	from := len(u.stack) - n
	if from < 0 || (len(u.marks) > 0 && from < u.marks[len(u.marks)-1]) {
		u.fail(errMalformed)
		return make(tuple, n)
	}

	values := slices.Clone(u.stack[from:])
	u.stack = u.stack[:from]
	return values
}

func (u *unpickler) top() any {
	value := u.pop(1)[0]
	u.push(value)
	return value
}

func (u *unpickler) popMarked() tuple {
	last := len(u.marks) - 1
	if last < 0 {
		u.fail(errMalformed)
		return nil
	}

	values := u.pop(len(u.stack) - u.marks[last])
	u.marks = u.marks[:last]
	return values
}

func (u *unpickler) recall(index uint64) {
	value, ok := u.memo[index]
	if !ok {
		u.fail(errMalformed)
	}
	u.push(value)
}

func (u *unpickler) extend(items tuple) {
	l, ok := u.top().(*list)
	if !ok {
		u.fail(errMalformed)
		return
	}
	l.items = append(l.items, items...)
}

func (u *unpickler) setItems(items tuple) {
	d, ok := u.top().(*dict)
	if !ok || len(items)%2 != 0 {
		u.fail(errMalformed)
		return
	}
	d.items = append(d.items, items...)
}

// build drops the attributes of a state dict, which only hold the versions of its modules.
func (u *unpickler) build() {
	u.pop(1)
	if _, ok := u.top().(*dict); !ok {
		u.fail(errMalformed)
	}
}
