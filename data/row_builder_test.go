package data

import (
	"fmt"
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/shard"
)

// The chunks of a long text may be in different splits. Only chunks that are adjacent in the text are joined.
func TestTextsThatAreHeldOutInPart(t *testing.T) {
	var got []string
	b := newRowBuilder(packing{length: 8}, func(r shardRow) { got = append(got, fmt.Sprint(r.Tokens, r.Validation)) })
	for i, x := range []entry{
		{Continued: true}, {Continued: true}, {Continued: true, Validation: true}, {}, {Continued: true}, {Validation: true}, {},
	} {
		b.addText(i, x, []int32{int32(i), int32(i)})
	}

	b.finish()
	if want := "[0 0 1 1] false [2 2] true [3 3] false [4 4] false [5 5] true [6 6] false"; strings.Join(got, " ") != want {
		t.Errorf("got %s; want %s", strings.Join(got, " "), want)
	}
}

// A conversation that becomes several rows may lose some of them, which is counted.
func TestLostRowsOfAConversation(t *testing.T) {
	c := newRowCounter(nil, &exampleTokenizer{})
	x := schema.Example{Type: schema.TypeMessages, Messages: []chat.Message{{Role: "assistant", Content: "a"}}}
	c.addExample(x, tokenizedExample{
		splitChat: true, rows: []shard.Example{{Tokens: []int32{1, 2}}}, rowsDropped: 2, rowsTruncated: 1, fullLen: 20,
	})
	if r := c.Counts; r.Dropped != 2 || r.Truncated != 1 || r.LongestLeftOut != 20 {
		t.Errorf("%+v", r)
	}
}
