package wire

import (
	"bufio"
	"errors"
	"strings"
	"testing"
)

// The lenient reader accepts the malformed responses that real servers send and players tolerate.
func TestLenientReader(t *testing.T) {
	f := func(in string, want ...string) {
		t.Helper()
		r := NewLenientReader(bufio.NewReader(strings.NewReader(in)))
		for _, w := range want {
			m, err := r.Next()
			if got := formatMessage(m); err != nil || got != w {
				t.Errorf("%.90q: %q, %v, want %q", in, got, err, w)
			}
		}
	}
	const ok = "RTSP/1.0 200 OK|CSeq=1"
	f("RTSP/1.0 200 OK\r\nCSeq: 1\r\n\r\n", ok)
	f("RTSP/1.0 200\nCSeq: 1\n\n", "RTSP/1.0 200 |CSeq=1")
	f("RTSP/1.0  200  OK \r\nCSeq: 1\r\n\r\n", ok)
	f("RTSP/2.0 200 OK\r\nCSeq: 1\r\n\r\n", "RTSP/2.0 200 OK|CSeq=1")
	f("RTSP/1.0 200 OK\r\nCSeq: 1\r\n \r\nhello\r\n\r\n", ok)
	f("RTSP/1.0 200 OK\r\nCSeq : 1 \r\n\r\n", ok)
	f("RTSP/1.0 200 OK\r\nCSeq: 1\r\nA: b\x00\x1b\r\n\r\n", ok+"|A=b")
	f("RTSP/1.0 200 OK\r\nCSeq: 1\r\nA:\r\n b\r\n\r\n", ok+"|A=b")
	f("RTSP/1.0 200 OK\r\nCSeq: 1\r\nContent-Length: 2 bytes\r\nContent-length: 2\r\n\r\nab",
		ok+`|Content-Length=2|"ab"`)
	f("RTSP/1.0 200 OK\r\nCSeq: 1\r\nContent-Length:\r\n\r\n", ok)
	// long body
	f("RTSP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nabcd\r\nRTSP/1.0 200 OK\r\nCSeq: 1\r\n\r\n$\x01\x00\x01x",
		`RTSP/1.0 200 OK|Content-Length=2|"ab"`, ok, `$1 "x"`)
	f("RTSP/1.0 200 OK\r\nCSeq: 1\r\nA: caf\xe9\r\n\r\n", ok+"|A=caf\xe9")
	f("OPTIONS * RTSP/1.0\r\nCSeq: 1\r\n\r\n", "OPTIONS * RTSP/1.0|CSeq=1")
}

func TestLenientReaderRejectsMalformed(t *testing.T) {
	f := func(in string) {
		t.Helper()
		r := NewLenientReader(bufio.NewReader(strings.NewReader(in)))
		var err error
		for err == nil {
			_, err = r.Next()
		}
		if !errors.Is(err, ErrMalformed) {
			t.Errorf("%.90q: %v", in, err)
		}
	}
	f("HTTP/1.1 400 Bad Request\r\n\r\n")
	f("220 mail.example ESMTP\r\n")
	f("RTSP/1.0 OK\r\n\r\n")
	f("RTSP/1.0 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nabc")
	f("RTSP/1.0 200 OK\r\nContent-Length: 99999999\r\n\r\n")
	f("RTSP/1.0 200 OK\r\n\r\n" + strings.Repeat("noise\r\n", maxSkippedLines))
}
