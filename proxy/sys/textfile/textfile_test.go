package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

// inUTF16 encodes s as UTF-16.
func inUTF16(s string, order binary.AppendByteOrder) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(s)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

func TestClean(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got := string(Clean([]byte(in))); got != want {
			t.Errorf("Clean(%q) = %q, want %q", in, got, want)
		}
	}
	const text = "café: 🎥\nzwei\n"
	f(text, text)
	f("\uFEFF"+text, text)
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		f(inUTF16("\uFEFF"+text, order), text)
	}
	f("a\r\nb\r\n", "a\nb\n")
	f("a\rb\r", "a\nb\n")
	f("a\r\n\r\nb", "a\n\nb")
	f("a\r\rb\n\n", "a\n\nb\n\n")
	f("a\n\uFEFFb", "a\nb") // two concatenated files
	f("caf\xe9\n", "caf\xe9\n")
	f("", "")
	f("a", "a")
	f("\uFEFF", "")
}

func TestOtherEncodingsAreNamed(t *testing.T) {
	f := func(text string, isRefused bool) {
		t.Helper()
		_, whole := Read(strings.NewReader(text), SmallLimit)
		_, streamed := io.ReadAll(NewReader(strings.NewReader(text)))
		for _, err := range []error{whole, streamed} {
			if (err != nil) != isRefused || (isRefused && !strings.Contains(err.Error(), "UTF-32, or in UTF-16 without")) {
				t.Errorf("%q: %v", text, err)
			}
		}
	}
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		var utf32 []byte
		for _, r := range "\uFEFForigin: a" {
			utf32 = order.AppendUint32(utf32, uint32(r))
		}
		f(string(utf32), true)
		f(string(utf32[4:]), true)
		f(inUTF16("origin: a", order), true)
		f(inUTF16("# Конфиг\norigin: a", order), true)
		f(inUTF16("\uFEFForigin: a", order), false)
	}
	f("\x00\x91\x00\xfe\x13\x77\x00\x42 a binary key of 32 bytes", false)
	f("\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff", false)
	f("#EXTM3U\n\x00\x00\x00\x00\x00\x00", false)
}

// Reading byte by byte gives the same result as Clean.
func TestNewReader(t *testing.T) {
	f := func(text string) {
		t.Helper()
		got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(text))))
		if want := Clean([]byte(text)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%q = %q, %v, want %q", text, got, err, want)
		}
	}
	f("\uFEFFa\r\n\r\nb\rc")
	f(inUTF16("\uFEFFa\r\nb", binary.LittleEndian))
}

// Line numbers in error messages must match those in the editor.
func TestLineNumbersArePreserved(t *testing.T) {
	for _, end := range []string{"\n", "\r\n", "\r"} {
		sc := bufio.NewScanner(NewReader(strings.NewReader(strings.Join([]string{"1", "", "3", "4"}, end))))
		var got []string
		for sc.Scan() {
			got = append(got, sc.Text())
		}
		if err := sc.Err(); err != nil || !slices.Equal(got, []string{"1", "", "3", "4"}) {
			t.Errorf("with %q: %q, %v", end, got, err)
		}
	}
}

func TestReadFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte("12345"), 0o600); err != nil {
		t.Fatal(err)
	}
	if b, err := ReadFile(name, 5); string(b) != "12345" || err != nil {
		t.Errorf("with room: %q, %v", b, err)
	}
	if b, err := ReadFile(name, 4); b != nil || err == nil ||
		!strings.Contains(err.Error(), name+": too large: more than") {
		t.Errorf("without room: %q, %v", b, err)
	}
	if _, err := ReadFile(name+"x", 5); !os.IsNotExist(err) {
		t.Errorf("a file that is missing: %v", err)
	}
}

func TestFirstInvalidLine(t *testing.T) {
	f := func(text string, want int) {
		t.Helper()
		if got := FirstInvalidLine([]byte(text)); got != want {
			t.Errorf("Foreign(%q) = %d, want %d", text, got, want)
		}
	}
	f("", 0)
	f("café\nb", 0)
	f("a\ncaf\xe9\n", 2)
}

// Clean leaves no CR and no byte order mark, and loses no text.
func FuzzClean(f *testing.F) {
	f.Add("a\r\nb")
	f.Add("\xff\xfea\x00")
	f.Add("\xfe\xff\x00a\x00")
	f.Fuzz(func(t *testing.T, s string) {
		got := Clean([]byte(s))
		if bytes.ContainsRune(got, '\r') || bytes.Contains(got, bom) {
			t.Fatalf("%q = %q", s, got)
		}
		if utf8.ValidString(s) && !strings.ContainsAny(s, "\x00\r\uFEFF") && string(got) != s {
			t.Fatalf("%q = %q", s, got)
		}
		if utf8.ValidString(s) && !strings.ContainsAny(s, "\x00\uFEFF") {
			if again := Clean([]byte(inUTF16("\uFEFF"+s, binary.BigEndian))); !bytes.Equal(again, got) {
				t.Fatalf("%q in UTF-16 = %q, else %q", s, again, got)
			}
		}
	})
}
