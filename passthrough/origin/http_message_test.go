package origin

import (
	"bufio"
	"bytes"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// appendRequest writes the same lines as net/http, in any order.
func FuzzAppendRequest(f *testing.F) {
	f.Add("", "/a b", "x=1", "VLC", "Accept", "*/*")
	f.Add("[::1]:80", "/", "", "", "Host", "other")
	f.Add("a", "/", "x\r\nA: b", " ", "Content-Length", "5")
	f.Add("a", "/", "", "x\ny", "A", " b\r\nC: d ")
	f.Add("Ä b", "", "", "", "A b", "c")
	f.Add("[fe80::1%eth0]", "*", "", "", "Transfer-Encoding", "chunked")
	f.Fuzz(func(t *testing.T, host, path, query, agent, name, value string) {
		req := &http.Request{Method: "GET", Host: host, URL: &url.URL{Host: "origin", Path: path, RawQuery: query},
			Header: http.Header{"User-Agent": {agent}, name: {value, "2"}}}
		var want bytes.Buffer
		wantErr := req.Write(&want)
		got, err := appendRequest(nil, req)
		lines := func(b []byte) []string { return slices.Sorted(strings.Lines(string(b))) }
		if (err == nil) != (wantErr == nil) || err == nil && !slices.Equal(lines(got), lines(want.Bytes())) {
			t.Errorf("got %q, %v; want %q, %v", got, err, &want, wantErr)
		}
	})
}

// net/http parses each header that readPlainResponse accepts in the same way, and finds its end at the same byte.
func FuzzReadPlainResponse(f *testing.F) {
	const ok = "HTTP/1.1 200 OK\r\n"
	if readPlainResponse(buffered(okResponse), &http.Request{}) == nil {
		f.Fatal("the simplest response is left to net/http")
	}
	for _, fields := range []string{
		"", "a: b\r\nA:c \r\n", "Connection: Keep-Alive\r\n", "Connection: close\r\n", "Content-Length: 3\r\n",
		"Transfer-Encoding: chunked\r\n", "A: b\r\n c\r\n", "A : b\r\n", "A: b\n\n", "Pragma: no-cache\r\n",
		"Trailer: A\r\n", ": a\r\n", "A: \x00\r\n",
	} {
		f.Add(ok+fields+"Content-Length: 2\r\n\r\nok", fields == "")
	}
	f.Add("HTTP/1.1 206 \r\nContent-Length: +0\r\n\r\n", false)
	f.Add("HTTP/1.1 200 OK\n\r\nContent-Length: 0\r\n\r\n", false)
	f.Fuzz(func(t *testing.T, in string, isHead bool) {
		req, ours, theirs := &http.Request{Method: "GET"}, buffered(in), buffered(in)
		if isHead {
			req.Method = "HEAD"
		}
		got := readPlainResponse(ours, req)
		if got == nil {
			if ours.Buffered() != theirs.Buffered() {
				t.Errorf("%q was declined, but consumed", in)
			}
			return
		}
		want, err := http.ReadResponse(theirs, req)
		if err != nil {
			t.Fatalf("%q: net/http has %v", in, err)
		}
		if want.Body != http.NoBody {
			want.Body = nil
		}
		if !reflect.DeepEqual(got, want) || ours.Buffered() != theirs.Buffered() {
			t.Errorf("%q:\n got %+v\nwant %+v", in, got, want)
		}
	})
}

func buffered(s string) *bufio.Reader {
	r := bufio.NewReaderSize(strings.NewReader(s), len(s))
	r.Peek(1) //nolint:errcheck // s may be empty
	return r
}
