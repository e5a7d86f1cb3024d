package cachecontrol

import (
	"bytes"
	"net/http"
	"testing"
)

func encode(h http.Header) []byte {
	b := bytes.NewBufferString("HTTP/1.1 200 OK\r\n")
	h.Write(b) //nolint:errcheck // a bytes.Buffer never fails
	return append(b.Bytes(), "\r\n"...)
}

// FuzzMarkPrivate checks that both forms of a header get the same directives.
func FuzzMarkPrivate(f *testing.F) {
	f.Add("public, max-age=3", "no-cache")
	f.Add(`private="a, b",,`, "")
	f.Fuzz(func(t *testing.T, first, second string) {
		h := http.Header{"Age": {"1"}, "Cache-Control": {first, second}, "Edge-Control": {"max-age=9"}}
		got := MarkPrivateEncoded(encode(h))
		if MarkPrivate(h); !bytes.Equal(got, encode(h)) {
			t.Errorf("got %q, want %q", got, encode(h))
		}
	})
}

func TestMarkPrivate(t *testing.T) {
	f := func(want string, values ...string) {
		t.Helper()
		h := http.Header{"Cache-Control": values, "Age": {"1"}}
		for _, name := range []string{"CDN-Cache-Control", "A-Cache-Control", "Surrogate-Control", "X-Accel-Expires"} {
			h.Set(name, "60")
		}
		encoded := MarkPrivateEncoded(encode(h))
		MarkPrivate(h)
		want = "HTTP/1.1 200 OK\r\nAge: 1\r\nCache-Control: " + want + "\r\n\r\n"
		if string(encoded) != want || string(encode(h)) != want {
			t.Errorf("%q: got %q and %q, want %q", values, encoded, encode(h), want)
		}
	}
	f("private")
	f("max-age=3, immutable, private", "Public,max-age=3", "immutable")
	f("max-age=0, private", "max-age=0, S-Maxage=1")
	f("no-cache, private", "Private, no-cache")
	f(`private="set-cookie", private`, `private="set-cookie"`)
	f("no-store", "public", "no-store")
}

func TestMarkPrivateEncodedDoesNotAllocate(t *testing.T) {
	header := encode(http.Header{"Cache-Control": {"public, max-age=60"}, "Content-Type": {"video/mp4"}})
	buf := make([]byte, 0, 256)
	if n := testing.AllocsPerRun(10, func() { MarkPrivateEncoded(append(buf, header...)) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
