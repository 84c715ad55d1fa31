package torchfile

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"carillon/internal/filesystem"
)

// stateDict has the tensors of a file by their names.
type stateDict map[string]*tensor

var errBigEndian = errors.New("the file is from a big-endian machine; save it again on another")

// parse reads a file in either container. The tensors point into it.
func parse(file []byte) (stateDict, error) {
	switch {
	case bytes.HasPrefix(file, []byte("PK")):
		return parseZip(file)
	case filesystem.IsLFSPointer(bytes.NewReader(file)):
		return nil, filesystem.ErrLFSPointer
	}
	return parseLegacy(file)
}

// parseZip reads the format since PyTorch 1.6: an uncompressed archive with the pickle, and an entry for each storage.
func parseZip(file []byte) (stateDict, error) {
	entries, err := entriesOf(file)
	if err != nil {
		return nil, err
	}
	if string(entries["byteorder"]) == "big" {
		return nil, errBigEndian
	}
	if entries["data.pkl"] == nil {
		return nil, errors.New("the archive has no data.pkl; expected a file from torch.save")
	}

	value, _, err := unpickle(entries["data.pkl"])
	if err != nil {
		return nil, err
	}
	tensors, err := stateDictOf(value)
	if err != nil {
		return nil, err
	}
	return tensors, tensors.attach(entries, "data/")
}

// entriesOf returns the contents of an archive's entries, by their names below its top directory.
func entriesOf(file []byte) (map[string][]byte, error) {
	archive, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		return nil, fmt.Errorf("the file is damaged or incomplete (%w); download it again", err)
	}

	entries := map[string][]byte{}
	unread := uint64(len(file)) // This limits entries that overlap.
	for _, f := range archive.File {
		if f.Method != zip.Store {
			return nil, fmt.Errorf("the entry %.80q is compressed; expected a state dict as torch.save writes it", f.Name)
		}

		offset, err := f.DataOffset()
		size := f.UncompressedSize64
		if err != nil || size > unread || uint64(offset) > uint64(len(file))-size {
			return nil, fmt.Errorf("the entry %.80q of %d bytes does not fit the file; download it again", f.Name, size)
		}
		unread -= size

		data := file[offset:][:size]
		if f.CRC32 != 0 && f.CRC32 != crc32.ChecksumIEEE(data) { // PyTorch can be told to omit the checksums.
			return nil, fmt.Errorf("the entry %.80q has a wrong checksum; download the file again", f.Name)
		}

		_, name, _ := strings.Cut(f.Name, "/")
		entries[name] = data
	}
	return entries, nil
}

const legacyMagic bigInt = "\x6c\xfc\x9c\x46\xf9\x20\x6a\xa8\x50\x19"

// parseLegacy reads the older format. Five pickles hold a magic number, a version, facts about the machine, the state dict, and the
// keys of the storages that follow.
func parseLegacy(file []byte) (stateDict, error) {
	magic, rest, err := unpickle(file)
	if err != nil || magic != legacyMagic {
		return nil, errors.New("the file is not from torch.save, or has a pickle protocol below 2")
	}

	var version, machine, value, keys any
	for _, dst := range []*any{&version, &machine, &value, &keys} {
		if *dst, rest, err = unpickle(rest); err != nil {
			return nil, err
		}
	}
	if facts, ok := machine.(*dict); ok && slices.Contains(facts.items, any(false)) { // little_endian is the only Boolean.
		return nil, errBigEndian
	}

	tensors, err := stateDictOf(value)
	if err != nil {
		return nil, err
	}
	storages, err := tensors.splitStorages(keys, rest)
	if err != nil {
		return nil, err
	}
	return tensors, tensors.attach(storages, "")
}

// splitStorages divides data among the listed storages. Each begins with its number of elements.
func (s stateDict) splitStorages(keys any, data []byte) (map[string][]byte, error) {
	order, ok := keys.(*list)
	if !ok {
		return nil, errMalformed
	}

	declared := map[string]storage{}
	for _, name := range slices.Sorted(maps.Keys(s)) {
		declared[s[name].key] = s[name].storage
	}

	storages := map[string][]byte{}
	for _, item := range order.items {
		key, _ := item.(string)
		end := 8 + declared[key].bytes()
		if len(data) < end {
			return nil, errTruncated
		}
		if binary.LittleEndian.Uint64(data) != uint64(declared[key].elements) {
			return nil, errMalformed
		}

		storages[key] = data[8:end]
		data = data[end:]
	}
	return storages, nil
}

// attach gives each tensor the bytes of its storage.
func (s stateDict) attach(storages map[string][]byte, prefix string) error {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		t := s[name]
		t.data = storages[prefix+t.key]
		if len(t.data) != t.bytes() {
			return fmt.Errorf("tensor %q needs a storage of %d bytes, and the file has %d", name, t.bytes(), len(t.data))
		}
	}
	return nil
}

func stateDictOf(value any) (stateDict, error) {
	d, ok := value.(*dict)
	if !ok {
		return nil, errMalformed
	}

	pairs := slices.Collect(slices.Chunk(d.items, 2))
	if d.initial != nil {
		for _, item := range d.initial.items {
			pair, ok := item.(*list)
			if !ok {
				return nil, errMalformed
			}
			pairs = append(pairs, pair.items)
		}
	}

	tensors := stateDict{}
	for _, pair := range pairs {
		var name string
		if !unpack(pair, 0, &name) || tensors[name] != nil || !utf8.ValidString(name) || name == "__metadata__" {
			return nil, errMalformed
		}

		var t *tensor
		if !unpack(pair, 1, &t) {
			return nil, fmt.Errorf("the entry %.80q is not a tensor; expected the file of torch.save(model.state_dict(), path)", name)
		}
		tensors[name] = t
	}
	return tensors, nil
}
