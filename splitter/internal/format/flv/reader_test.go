package flv

import (
	"fmt"
	"strings"
	"testing"
	"testing/iotest"
)

const fileHeader = "FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00"

// readFile returns the tags of a file and the error that ends it, and the size of the reader's buffer.
func readFile(file string) (text string, held int) {
	r := NewReader(iotest.OneByteReader(strings.NewReader(file)))
	err := r.SkipHeader()
	for err == nil {
		var t Tag
		if t, err = r.ReadTag(); err == nil {
			text += fmt.Sprintf("%d@%#x:%s ", t.Type, t.Time, t.Body)
		}
	}
	return text + err.Error(), r.tag.Cap()
}

func TestReader(t *testing.T) {
	f := func(file, want string) {
		t.Helper()
		if got, held := readFile(file); got != want || held > 4096 {
			t.Errorf("%q: got %q with a buffer of %d bytes, want %q", file, got, held, want)
		}
	}
	tags := string(Tag{Audio, 2, nil}.Append(Tag{Video, 0x1020304, []byte("v")}.Append(nil)))
	f(fileHeader+tags, "9@0x1020304:v 8@0x2: EOF")
	f("FLV\x01\x05\x00\x00\x00\x0bxx\x00\x00\x00\x00"+tags, "9@0x1020304:v 8@0x2: EOF")
	f(fileHeader+"\x09\xff\xff\xff"+tags, "EOF")
	f(fileHeader+fileHeader, "invalid or encrypted FLV: a tag of type 0x46")
	f("FLV\x01\x05\x00\x00\x00\x00", "invalid FLV: a header of 0 bytes")
}

func FuzzReader(f *testing.F) {
	f.Add(fileHeader + string(Tag{Video, 1, []byte(key)}.Append(nil)))
	f.Fuzz(func(t *testing.T, file string) {
		if _, held := readFile(file); held > 4096+4*len(file) {
			t.Errorf("%d bytes take a buffer of %d", len(file), held)
		}
	})
}
