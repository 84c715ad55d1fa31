package torchfile

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/safetensors"
)

func read(t testing.TB, name string) []byte {
	file, err := os.ReadFile("testdata/" + name + ".bin")
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func TestBothContainersGiveTheTensorsOfPyTorch(t *testing.T) {
	reference, err := safetensors.Open("testdata/want.safetensors")
	if err != nil {
		t.Fatal(err)
	}
	defer reference.Close()

	var infos []safetensors.Info
	for _, info := range reference.Tensors() {
		infos = append(infos, info.Verbatim())
	}
	var want bytes.Buffer
	if err := safetensors.WriteEach(&want, infos, nil); err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"zip.bin", "legacy.bin", "protocol5.bin"} {
		var got bytes.Buffer
		if err := Convert(t.Context(), &got, filepath.Join("testdata", name)); err != nil || got.String() != want.String() {
			t.Errorf("%s gives %q (%v), want %q", name, got.String(), err, want.String())
		}
	}
}

func TestOtherFilesAreRefused(t *testing.T) {
	legacy := read(t, "legacy")
	start := legacy[:bytes.IndexByte(legacy, '.')+1]

	for want, file := range map[string][]byte{
		`"posix.mkdir"`:          read(t, "hostile"),
		"_rebuild_sparse_tensor": read(t, "sparse"),
		`"x" is not a tensor`:    read(t, "nested"),
		"8 times":                read(t, "huge"),
		"ends too early":         legacy[:len(legacy)-1],
		"exceeds its storage":    bytes.Replace(legacy, []byte("K\x03K\x04\x86"), []byte("K\x04K\x04\x86"), 1),
		"wrong checksum":         bytes.Replace(read(t, "zip"), []byte("tied"), []byte("Tied"), 1),
		"incomplete":             read(t, "zip")[:999],
		"opcodes":                []byte(string(start) + strings.Repeat("N", maxOpcodes)),
		"not from torch.save":    []byte("<html>"),
	} {
		if err := (stateDict{}).addFile(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want one with %s", err, want)
		}
	}
}

func FuzzConvert(f *testing.F) {
	for _, name := range []string{"zip", "legacy", "protocol5", "hostile", "nested", "huge"} {
		f.Add(read(f, name))
	}

	f.Fuzz(func(t *testing.T, file []byte) {
		tensors := stateDict{}
		if tensors.addFile(file) != nil {
			return
		}

		var converted bytes.Buffer
		if err := tensors.write(t.Context(), &converted); err != nil {
			t.Fatal(err)
		}

		// Decode checks the whole file before it refuses a tensor of integers.
		if _, err := safetensors.Decode(converted.Bytes()); err != nil && !strings.Contains(err.Error(), "expected F32") {
			t.Fatal(err)
		}
	})
}
