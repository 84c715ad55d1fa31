// Command encode times the tokenizer for test/bench/encode.py.
//
// "encode DIR FILE" reads the tokenizer in DIR and the JSON list of texts in FILE. For each line on standard input,
// it encodes all texts once on one thread, and prints the seconds, the number of ids and their checksum. Waiting for
// a line lets the caller alternate these runs with those of another tokenizer.
package main

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"runtime"
	"time"

	"carillon/internal/tokenizer"
)

func main() {
	// This measures single-core speed, so keep the garbage collector from running on a second core.
	runtime.GOMAXPROCS(1)
	if err := run(os.Args[1:], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "encode:", err)
		os.Exit(1)
	}
}

func run(args []string, in io.Reader, out io.Writer) error {
	if len(args) != 2 {
		return errors.New("want DIR and FILE")
	}

	tok, err := tokenizer.Open(args[0], "")
	if err != nil {
		return err
	}
	texts, err := readTexts(args[1])
	if err != nil {
		return err
	}

	ids := make([][]int32, len(texts))
	for lines := bufio.NewScanner(in); lines.Scan(); {
		start := time.Now()
		for i, text := range texts {
			ids[i] = tok.Encode(text, ids[i][:0])
		}
		took := time.Since(start)

		n, sum := checksum(ids)
		if _, err := fmt.Fprintln(out, took.Seconds(), n, sum); err != nil {
			return err
		}
	}
	return nil
}

func readTexts(path string) (texts []string, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(data, &texts)
	return texts, err
}

// checksum returns the number of all ids, and their CRC-32 as little-endian 32-bit
// integers.
func checksum(ids [][]int32) (n int, sum uint32) {
	var b []byte
	for _, list := range ids {
		b = b[:0]
		for _, id := range list {
			b = binary.LittleEndian.AppendUint32(b, uint32(id))
		}
		n += len(list)
		sum = crc32.Update(sum, crc32.IEEETable, b)
	}
	return n, sum
}
