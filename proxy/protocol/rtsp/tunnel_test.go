package rtsp

import (
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// POSTs are read in order, each to its end. One that stays open delays the next by only stalePostTimeout, and the
// tunnel's read deadline applies to whichever connection is being read.
func TestTunnelReadsPostsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all TunnelRegistry
		get, _ := net.Pipe()
		tunnel, err := all.Open(netip.Addr{}, "abc", get)
		if err != nil {
			t.Fatal(err)
		}
		defer tunnel.Close()
		post := func(text string) (far net.Conn) {
			near, far := net.Pipe()
			if err := all.Join(netip.Addr{}, "abc", near,
				io.MultiReader(strings.NewReader(base64.StdEncoding.EncodeToString([]byte(text))), near)); err != nil {
				t.Fatal(err)
			}
			return far
		}
		post("one").Close()
		post("two") // stays open
		last := post("three")
		began, got := time.Now(), make([]byte, len("onetwothree"))
		if _, err := io.ReadFull(tunnel, got); err != nil || string(got) != "onetwothree" {
			t.Errorf("read %q, %v", got, err)
		}
		if took := time.Since(began); took != stalePostTimeout {
			t.Errorf("took %v, want %v", took, stalePostTimeout)
		}
		time.AfterFunc(time.Second,
			func() { tunnel.SetReadDeadline(time.Now().Add(2 * time.Second)) }) //nolint:errcheck // the read reports it
		time.AfterFunc(2*time.Second, func() { last.Close() })
		began = time.Now()
		if n, err := tunnel.Read(got); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != 3*time.Second {
			t.Errorf("%d bytes, %v after %v, want the deadline after 3 s", n, err, time.Since(began))
		}
	})
}

// FuzzPostBody checks that decoding is independent of read sizes and of padding between messages.
func FuzzPostBody(f *testing.F) {
	f.Add("OPTIONS * RTSP/1.0\r\n", "CSeq: 1\r\n\r\n", uint16(1))
	f.Add("", "\x00", uint16(700))
	f.Add("ab", "abc", uint16(2))
	f.Add("0", "00", uint16(0))
	f.Fuzz(func(t *testing.T, a, b string, size uint16) {
		text := base64.StdEncoding.EncodeToString([]byte(a)) + "\r\n" + base64.StdEncoding.EncodeToString([]byte(b))
		for _, from := range []io.Reader{
			strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text)),
			iotest.DataErrReader(strings.NewReader(text)),
		} {
			u := &tunnelPostDecoder{body: from}
			var got []byte
			buf := make([]byte, int(size)+1)
			for {
				n, err := u.Read(buf)
				got = append(got, buf[:n]...)
				if err == io.EOF {
					break
				}
				if err != nil || n == 0 {
					t.Fatalf("%q in pieces of %d: %d bytes, %v", text, len(buf), n, err)
				}
			}
			if string(got) != a+b {
				t.Fatalf("%q in pieces of %d is read as %q", text, len(buf), got)
			}
		}
		u := &tunnelPostDecoder{body: strings.NewReader(a)}
		if _, err := io.Copy(io.Discard, u); err != nil && !errors.Is(err, errBase64) {
			t.Fatalf("%q: %v", a, err)
		}
	})
}

func TestTunnelBoundsPosts(t *testing.T) {
	var all TunnelRegistry
	get, _ := net.Pipe()
	tunnel, err := all.Open(netip.Addr{}, "abc", get)
	proxytest.Must(t, err)
	defer tunnel.Close()
	for n := range maxPosts + 1 {
		post, _ := net.Pipe()
		if err := all.Join(netip.Addr{}, "abc", post, post); (err == nil) != (n < maxPosts) {
			t.Errorf("POST %d: %v", n+1, err)
		}
	}
}
