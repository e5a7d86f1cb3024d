package proxy_test

import (
	"net/http"
	"slices"
	"testing"

	"weir/proxy"
)

const encodedHeader = "HTTP/1.1 304 Not Modified\r\nX-Content-Type: Location: b\r\nContent-Type-Options: c\r\n" +
	"Content-Type: a\r\nEmpty: \r\nContent-Type: d\r\n\r\n"

func TestEncodedHeaderReadsWholeNames(t *testing.T) {
	h := proxy.EncodedHeader(encodedHeader)
	if h.Status() != 304 || proxy.EncodedHeader(nil).Status() != 0 {
		t.Errorf("the status is %d", h.Status())
	}
	if got := string(h.Get("Content-Type")); got != "a" {
		t.Errorf("Content-Type is %q", got)
	}
	for name, want := range map[string]bool{"Empty": true, "Location": false, "Type": false, "Content": false} {
		if h.Has(name) != want {
			t.Errorf("has %s: %t", name, !want)
		}
	}
	got := h.Edit(func(fields http.Header) {
		fields.Del("Content-Type-Options")
		fields.Add("Content-Type", "e")
	})
	const want = "HTTP/1.1 304 Not Modified\r\nContent-Type: a\r\nContent-Type: d\r\nContent-Type: e\r\nEmpty: \r\n" +
		"X-Content-Type: Location: b\r\n\r\n"
	if string(got) != want {
		t.Errorf("after an edit: %q", got)
	}
}

func TestEncodedHeaderEditsInPlace(t *testing.T) {
	f := func(want string, unwanted ...string) {
		t.Helper()
		var got proxy.EncodedHeader
		buffer := make([]byte, 0, 256)
		allocations := testing.AllocsPerRun(1, func() {
			got = append(buffer, encodedHeader...)
			got = got.DeleteFunc(func(name []byte) bool { return slices.Contains(unwanted, string(name)) })
			got = got.Add("Age", []byte("1"))
		})
		if string(got) != "HTTP/1.1 304 Not Modified\r\n"+want+"Age: 1\r\n\r\n" || allocations > 0 {
			t.Errorf("without %q: %q, with %v allocations", unwanted, got, allocations)
		}
	}
	f("X-Content-Type: Location: b\r\nContent-Type-Options: c\r\nEmpty: \r\n", "Content-Type")
	f("Content-Type: a\r\nContent-Type: d\r\n", "X-Content-Type", "Content-Type-Options", "Empty")
	f("", "X-Content-Type", "Content-Type-Options", "Content-Type", "Empty")
}
