package progressive

import "testing"

func TestChunkIsEncodedOnce(t *testing.T) {
	var c chunkedEncodingCache
	f := func(data []byte, want string) []byte {
		t.Helper()
		got := c.encode(data)
		if string(got) != want {
			t.Errorf("encode(%q) = %q, want %q", data, got, want)
		}
		return got
	}
	first := []byte("twelve bytes")
	a, b := f(first, "c\r\ntwelve bytes\r\n"), f(first, "c\r\ntwelve bytes\r\n")
	if &a[0] != &b[0] {
		t.Error("the chunk was encoded twice")
	}
	f([]byte("more"), "4\r\nmore\r\n")
	f(first[:6], "6\r\ntwelve\r\n")
}
