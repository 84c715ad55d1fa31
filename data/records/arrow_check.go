package records

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	flatbuffers "github.com/google/flatbuffers/go"
)

// arrowChecker checks the metadata of an Arrow file before the library reads it. The metadata is in FlatBuffers, for which Go has no
// verifier, and the library allocates as many fields as it declares. Go cannot recover from an allocation that fails, so one wrong byte
// would end the program.
//
// The checker visits each list and string that the library would copy, and requires that together they fit into the file. That also
// excludes tables that contain themselves, or that are shared many times. It panics at an offset that points outside of its message.
type arrowChecker struct {
	in   *io.SectionReader
	left int64 // the bytes of metadata that may still follow

	// A field of the type "view" has any number of buffers, which each batch declares. These are the numbers of such fields in the
	// batches of rows, and in those of each dictionary by its ID.
	views           int64
	dictionaryViews map[int64]int64
}

// These are positions of fields in their tables, in the order of https://github.com/apache/arrow/blob/main/format/Message.fbs,
// Schema.fbs and File.fbs. A union has two, for its kind and its value.
const (
	messageKind       = 1
	messageHeader     = 2
	messageBodyLength = 3
	messageMetadata   = 4

	schemaFields   = 1
	schemaMetadata = 2

	fieldName     = 0
	fieldKind     = 2
	fieldType     = 3
	fieldEncoding = 4 // of a dictionary
	fieldChildren = 5
	fieldMetadata = 6

	typeDetail = 1 // a timestamp's zone, or a union's list of types

	entryKey   = 0
	entryValue = 1

	dictionaryID    = 0 // in an encoding, too
	dictionaryBatch = 1

	batchBuffers        = 2
	batchVariadicCounts = 4

	footerSchema       = 1
	footerDictionaries = 2
	footerBatches      = 3
)

// These are values of messageKind and fieldKind.
const (
	kindSchema     = 1
	kindDictionary = 2
	kindBatch      = 3

	kindTimestamp  = 10
	kindUnion      = 14
	kindBinaryView = 23
	kindStringView = 24
)

// maxArrowNesting is the library's limit for the levels of a field.
const maxArrowNesting = 64

var errArrowMetadata = errors.New("the metadata declares more than the file has")

func newArrowChecker(in *io.SectionReader) *arrowChecker {
	const sharing = 4 // A writer may store equal strings once, and the messages count too.
	return &arrowChecker{in: in, left: sharing * in.Size(), dictionaryViews: map[int64]int64{}}
}

// spend counts n bytes of metadata.
func (c *arrowChecker) spend(n int64) {
	c.left -= n
	if n < 0 || c.left < 0 {
		panic(errArrowMetadata)
	}
}

func (c *arrowChecker) incomplete(missing string) error {
	return fmt.Errorf("incomplete: the file of %d bytes does not end with %s", c.in.Size(), missing)
}

// read returns n bytes from an offset.
func (c *arrowChecker) read(offset, n int64) ([]byte, error) {
	if offset < 0 || n > c.in.Size()-offset {
		return nil, c.incomplete("a whole Arrow message")
	}
	c.spend(n)

	data := make([]byte, n)
	_, err := io.ReadFull(io.NewSectionReader(c.in, offset, n), data)
	return data, err
}

// stream checks all messages of a stream. Without its end mark, a stream whose writer was killed would seem complete.
func (c *arrowChecker) stream() error {
	const endMark = arrowMessageMark + "\x00\x00\x00\x00"

	for offset := int64(0); offset < c.in.Size(); {
		start, err := c.read(offset, int64(len(endMark)))
		if err != nil {
			return err
		}

		if string(start) == endMark {
			if rest := c.in.Size() - offset - int64(len(endMark)); rest > 0 {
				return fmt.Errorf("%d bytes follow the end of the Arrow stream: expected one stream in each file", rest)
			}
			return nil
		}

		if _, offset, err = c.message(offset); err != nil {
			return err
		}
	}
	return c.incomplete("the end mark of an Arrow stream")
}

// file checks the index of a file, and the messages that it lists.
func (c *arrowChecker) file() error {
	const trailerSize = int64(4 + len(arrowFileMagic)) // the length of the index, and the magic word

	errNoIndex := c.incomplete("an index and " + arrowFileMagic)

	end := c.in.Size() - trailerSize
	if end < 0 {
		return errNoIndex
	}
	trailer, err := c.read(end, trailerSize)
	if err != nil {
		return err
	}

	length := int64(binary.LittleEndian.Uint32(trailer))
	if string(trailer[4:]) != arrowFileMagic || length > end {
		return errNoIndex
	}
	data, err := c.read(end-length, length)
	if err != nil {
		return err
	}

	footer := rootTable(data)
	c.schema(footer.table(footerSchema))

	if err := c.blocks(footer, footerDictionaries, kindDictionary); err != nil {
		return err
	}
	return c.blocks(footer, footerBatches, kindBatch)
}

// blocks checks the messages in the list at a position of a file's index, which must be of one kind.
func (c *arrowChecker) blocks(footer flatTable, position int, want byte) error {
	const blockSize = 24 // A block starts with the offset of its message.

	for _, block := range c.items(footer, position, blockSize) {
		kind, _, err := c.message(footer.GetInt64(block))
		if err != nil {
			return err
		}
		if kind != want {
			panic("the index lists a message of another kind")
		}
	}
	return nil
}

// message checks the message at an offset, and returns its kind and the offset of its end.
func (c *arrowChecker) message(offset int64) (kind byte, end int64, _ error) {
	const wordSize = 4

	word, err := c.read(offset, wordSize)
	if err != nil {
		return 0, 0, err
	}

	// Writers before Arrow 0.15 omit the mark.
	if string(word) == arrowMessageMark {
		offset += wordSize
		if word, err = c.read(offset, wordSize); err != nil {
			return 0, 0, err
		}
	}

	length := int64(binary.LittleEndian.Uint32(word))
	data, err := c.read(offset+wordSize, length)
	if err != nil {
		return 0, 0, err
	}

	message := rootTable(data)
	c.metadata(message, messageMetadata)

	header := message.table(messageHeader)
	kind = message.GetByteSlot(slot(messageKind), 0)
	switch kind {
	case kindSchema:
		c.schema(header)
	case kindDictionary:
		c.batch(header.table(dictionaryBatch), c.dictionaryViews[header.GetInt64Slot(slot(dictionaryID), 0)])
	case kindBatch:
		c.batch(header, c.views)
	default:
		panic("a message is of an unknown kind")
	}

	end = offset + wordSize + length
	body := message.GetInt64Slot(slot(messageBodyLength), 0)
	if body < 0 || body > c.in.Size()-end {
		return 0, 0, c.incomplete("a whole Arrow message")
	}
	return kind, end + body, nil
}

func (c *arrowChecker) schema(schema flatTable) {
	c.metadata(schema, schemaMetadata)
	c.views = c.fields(schema, schemaFields, 0)
}

// fields checks the list of fields at a position of a table. depth is the number of fields around them. It returns the number of
// views among them and inside them, except those in dictionaries.
func (c *arrowChecker) fields(t flatTable, position, depth int) (views int64) {
	const fieldSize = 32 // less than the smallest field, with its type and its entry in the list

	for _, item := range c.items(t, position, flatbuffers.SizeUOffsetT) {
		if depth > maxArrowNesting {
			panic(fmt.Errorf("lists and objects are nested more than %d deep, %w for Arrow", maxArrowNesting, errLimit))
		}

		field := t.tableAt(item)
		c.spend(fieldSize + field.length(fieldName))
		c.metadata(field, fieldMetadata)

		inside := c.fields(field, fieldChildren, depth+1)
		switch field.GetByteSlot(slot(fieldKind), 0) {
		case kindTimestamp, kindUnion:
			c.spend(field.table(fieldType).length(typeDetail))
		case kindBinaryView, kindStringView:
			inside++
		}

		if field.offset(fieldEncoding) == 0 {
			views += inside
			continue
		}
		encoding := field.table(fieldEncoding)
		id := encoding.GetInt64Slot(slot(dictionaryID), 0)
		c.dictionaryViews[id] = max(c.dictionaryViews[id], inside)
	}
	return views
}

// metadata checks the list of keys and values at a position of a table.
func (c *arrowChecker) metadata(t flatTable, position int) {
	for _, item := range c.items(t, position, flatbuffers.SizeUOffsetT) {
		entry := t.tableAt(item)
		c.spend(entry.length(entryKey) + entry.length(entryValue))
	}
}

// batch checks that each of a batch's views declares its buffers, and not more than the batch has.
func (c *arrowChecker) batch(batch flatTable, views int64) {
	if batch.length(batchVariadicCounts) < views {
		panic(errArrowMetadata)
	}

	buffers := batch.length(batchBuffers)
	c.spend(buffers)

	for _, item := range c.items(batch, batchVariadicCounts, flatbuffers.SizeInt64) {
		if count := batch.GetInt64(item); count < 0 || count > buffers {
			panic(errArrowMetadata)
		}
	}
}

// items returns the offsets of the items in the list at a position of a table. Each has a size in bytes.
func (c *arrowChecker) items(t flatTable, position int, size flatbuffers.UOffsetT) (offsets []flatbuffers.UOffsetT) {
	n := t.length(position)
	if n == 0 {
		return nil
	}
	c.spend(n * int64(size))

	first := t.Vector(t.offset(position))
	for i := range flatbuffers.UOffsetT(n) {
		offsets = append(offsets, first+i*size)
	}
	return offsets
}

// flatTable is a table of FlatBuffers, whose fields are addressed by their positions.
type flatTable struct{ flatbuffers.Table }

func rootTable(data []byte) flatTable {
	return flatTable{Table: flatbuffers.Table{Bytes: data, Pos: flatbuffers.GetUOffsetT(data)}}
}

// slot returns where a table's directory has the field at a position. The directory starts with two sizes.
func slot(position int) flatbuffers.VOffsetT {
	return flatbuffers.VOffsetT((flatbuffers.VtableMetadataFields + position) * flatbuffers.SizeVOffsetT)
}

// offset returns where the field at a position is in the table, or 0 if it is absent.
func (t flatTable) offset(position int) flatbuffers.UOffsetT {
	return flatbuffers.UOffsetT(t.Offset(slot(position)))
}

// length returns the length of the list or string at a position, or 0 if it is absent.
func (t flatTable) length(position int) int64 {
	if t.offset(position) == 0 {
		return 0
	}
	return int64(t.VectorLen(t.offset(position)))
}

// table returns the table at a position, which must be present.
func (t flatTable) table(position int) flatTable {
	if t.offset(position) == 0 {
		panic("a part of the metadata is missing")
	}
	return t.tableAt(t.Pos + t.offset(position))
}

// tableAt returns the table that the reference at an offset of the message points to.
func (t flatTable) tableAt(offset flatbuffers.UOffsetT) flatTable {
	return flatTable{Table: flatbuffers.Table{Bytes: t.Bytes, Pos: t.Indirect(offset)}}
}
