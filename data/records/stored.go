package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data/cache"
	"carillon/data/ordered"
)

// Stored holds parsed records on disk, in a form that can be read in any order, and many times faster than their files. It is safe
// for concurrent use.
type Stored struct {
	list *cache.List // an item for each record, and then one with the contents
	contents
}

// contents describes stored records.
type contents struct {
	Files  []*storedFile
	Firsts []int // the records that are the first with some field, with a value in it, or with a second value
}

// storedFile is a File together with those of its unexported fields that its records need.
type storedFile struct {
	File
	DecimalMarks map[string]byte
	Units        map[string]string

	// UsualColumns are those of the first record. A record that has exactly these does not repeat their names.
	UsualColumns []string
}

// maxFirsts limits contents.Firsts, because each record may have fields of its own.
const maxFirsts = 1000

// These tags precede the stored values.
const (
	tagNull = iota
	tagBool
	tagString
	tagNumber
	tagBytes
	tagList
	tagObject
	tagPadding // the null of a field that may be padding
)

// Writer stores records.
type Writer struct {
	list  *cache.Writer
	count int
	item  cache.Encoder
	err   error // set if a value cannot be stored

	contents
	files  []*File // the originals of contents.Files
	fields map[string]*seenField
}

// seenField is what the records so far have had in a field.
type seenField struct {
	hasValue bool
	first    string // the first value as text
	varies   bool   // whether another value has followed
}

// NewWriter returns a writer that fills a list.
func NewWriter(list *cache.Writer) *Writer {
	return &Writer{list: list, fields: map[string]*seenField{}}
}

// Add stores a record. bad is nil, or says why the record is malformed.
func (w *Writer) Add(r Record, bad *Error) error {
	if n := len(w.files); n == 0 || w.files[n-1] != r.File {
		w.files = append(w.files, r.File)
		w.Files = append(w.Files, &storedFile{UsualColumns: r.Columns})
	}
	if bad == nil {
		w.noteFields(r)
	}

	e := &w.item
	e.Reset()
	e.Int(len(w.files) - 1)
	e.Text(r.From)
	e.Bool(r.Continued)
	cache.EncodeSlice(e, r.Answers, e.Text)

	e.Bool(bad != nil)
	if bad != nil {
		e.Text(bad.From)
		e.Text(bad.Err.Error())
	}

	names := r.Columns
	isUsual := r.hasExactly(w.Files[len(w.Files)-1].UsualColumns)
	e.Bool(isUsual)
	if !isUsual {
		names = Record{Fields: r.Fields}.Names()
		cache.EncodeSlice(e, r.Columns, e.Text)
		cache.EncodeSlice(e, names, e.Text)
	}

	for _, name := range names {
		w.encodeValue(r.Fields[name])
	}
	if w.err != nil {
		return fmt.Errorf("%s: %w", r.From, w.err)
	}

	w.count++
	return w.list.Append(e.Item())
}

// noteFields adds the next record to w.Firsts if it shows something new about a field.
func (w *Writer) noteFields(r Record) {
	if len(w.Firsts) == maxFirsts {
		return
	}

	isFirst := w.Firsts == nil
	for name, value := range r.Fields {
		isFirst = w.noteField(name, value) || isFirst
	}

	if isFirst {
		w.Firsts = append(w.Firsts, w.count)
	}
}

// noteField reports whether a field is new, has its first value, or has its second distinct value. Without such records, a sample
// would miss a rare field, or would take a column with a rare class for an empty or a constant one.
func (w *Writer) noteField(name string, value any) (isFirst bool) {
	seen := w.fields[name]
	if seen == nil {
		seen = &seenField{}
		w.fields[name] = seen
		isFirst = true
	}

	if object, ok := InnerColumns(name, value); ok {
		for _, pair := range object {
			isFirst = w.noteField(name+"."+pair.Key, pair.Value) || isFirst
		}
		return isFirst
	}
	if seen.varies || Missing(value) {
		return isFirst
	}

	text := strings.TrimSpace(Text(value))
	if !seen.hasValue {
		seen.hasValue = true
		seen.first = text
		return true
	}

	seen.varies = text != seen.first
	return seen.varies
}

// hasExactly reports whether the record's columns and its fields are those with the given names, of which there must be some.
func (r Record) hasExactly(names []string) bool {
	isAbsent := func(name string) bool {
		_, ok := r.Fields[name]
		return !ok
	}
	return len(names) > 0 && len(r.Fields) == len(names) && slices.Equal(r.Columns, names) && !slices.ContainsFunc(names, isAbsent)
}

func (w *Writer) encodeValue(value any) {
	e := &w.item

	switch v := value.(type) {
	case nil:
		e.Int(tagNull)
	case bool:
		e.Int(tagBool)
		e.Bool(v)
	case string:
		e.Int(tagString)
		e.Text(v)
	case json.Number:
		e.Int(tagNumber)
		e.Text(string(v))
	case []byte:
		e.Int(tagBytes)
		e.Text(string(v))
	case []any:
		e.Int(tagList)
		cache.EncodeSlice(e, v, w.encodeValue)
	case ordered.Object:
		e.Int(tagObject)
		cache.EncodeSlice(e, v, func(f ordered.Field) {
			e.Text(f.Key)
			if f.MayBePadding {
				e.Int(tagPadding)
			} else {
				w.encodeValue(f.Value)
			}
		})
	default:
		w.err = fmt.Errorf("a value has the unexpected type %T", value)
	}
}

// Finish stores the facts about the files, which are complete only after their last records.
func (w *Writer) Finish() error {
	for i, f := range w.files {
		w.Files[i].File = *f
		w.Files[i].DecimalMarks = f.decimalMarks
		w.Files[i].Units = f.units
	}

	text, err := json.Marshal(w.contents)
	if err != nil {
		return err
	}
	return w.list.Append(text)
}

// OpenStored opens the records that a Writer has put into a list.
func OpenStored(list *cache.List) (*Stored, error) {
	text, err := list.Item(list.Len() - 1)
	if err != nil {
		return nil, err
	}

	s := &Stored{list: list}
	if err := json.Unmarshal(text, &s.contents); err != nil {
		return nil, err
	}

	for _, f := range s.Files {
		f.decimalMarks = f.DecimalMarks
		f.units = f.Units
	}
	return s, nil
}

// Len returns the number of records.
func (s *Stored) Len() int { return s.list.Len() - 1 }

// Size returns the stored size of record i in bytes.
func (s *Stored) Size(i int) int { return s.list.Size(i) }

// Hash identifies the records, with the names and the notes of their files.
func (s *Stored) Hash() cache.Key { return s.list.Hash() }

// FirstOfEachKind returns the indexes of the first record that has each field, and of the first two with different values in it.
func (s *Stored) FirstOfEachKind() []int { return s.Firsts }

// Notes returns the notes of the records' files.
func (s *Stored) Notes() []string {
	var files []*File
	for _, f := range s.Files {
		files = append(files, &f.File)
	}
	return Notes(files)
}

// Record returns record i. The error is an *Error if the record was malformed. All strings of a record share their memory, so
// clone one to keep it without the others.
func (s *Stored) Record(i int) (r Record, err error) {
	item, err := s.list.Item(i)
	if err != nil {
		return r, err
	}

	d := cache.NewDecoder(item)
	file := s.Files[d.Int()]

	r.File = &file.File
	r.From = d.Text()
	r.Continued = d.Bool()
	r.Answers = cache.DecodeSlice(d, d.Text)
	if isBad := d.Bool(); isBad {
		err = &Error{From: d.Text(), Err: errors.New(d.Text())}
	}

	r.Columns = file.UsualColumns
	names := r.Columns
	if isUsual := d.Bool(); !isUsual {
		r.Columns = cache.DecodeSlice(d, d.Text)
		names = cache.DecodeSlice(d, d.Text)
	}

	if err == nil || len(names) > 0 {
		r.Fields = make(map[string]any, len(names))
	}
	for _, name := range names {
		r.Fields[name] = decodeValue(d, d.Int())
	}
	return r, err
}

// decodeValue decodes the value that follows a tag.
func decodeValue(d *cache.Decoder, tag int) any {
	switch tag {
	case tagBool:
		return d.Bool()
	case tagString:
		return d.Text()
	case tagNumber:
		return json.Number(d.Text())
	case tagBytes:
		return []byte(d.Text())
	case tagList:
		return cache.DecodeSlice(d, func() any { return decodeValue(d, d.Int()) })
	case tagObject:
		return ordered.Object(cache.DecodeSlice(d, func() ordered.Field { return decodeField(d) }))
	}
	return nil
}

func decodeField(d *cache.Decoder) ordered.Field {
	key := d.Text()
	tag := d.Int()
	return ordered.Field{Key: key, Value: decodeValue(d, tag), MayBePadding: tag == tagPadding}
}
