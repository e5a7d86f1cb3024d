package splitter_test

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// A camera's audio is served as an AAC stream. All listeners get the same frames from one pull, and count as viewers.
func TestAudioStreamOfCamera(t *testing.T) {
	t.Parallel()
	gate := &proxytest.FakeAdmitter{}
	e, url, origin := startHTTPEdge(t, edgeOptions(), &fileMode{content: map[string]string{"/podcast.mp3": "a file"}},
		gate)
	first, all := readStream(t, url+clockPath+".aac", 1)
	firstViewerHas := func(some []byte) bool { // a later viewer may start at a later frame
		for more := make([]byte, 1000); len(all) < 10_000_000; all = append(all, more...) {
			if bytes.Contains(all, some) {
				return true
			}
			_, err := io.ReadFull(first.Body, more)
			proxytest.Must(t, err)
		}
		return false
	}
	for range 10 {
		res, b := readStream(t, url+clockPath+".aac", 3000, "Icy-MetaData", "1", "Icy-MetaInt", "4000")
		if got := res.Header; got.Get("Content-Type") != "audio/aac" || got.Get("Icy-Metaint") != "4000" ||
			len(res.TransferEncoding) > 0 {
			t.Fatalf("%v, %v", got, res.TransferEncoding)
		}
		if !bytes.HasPrefix(b, []byte{0xff, 0xf1}) {
			t.Fatalf("the stream starts with % x, want an ADTS header", b[:4])
		}
		if !firstViewerHas(b[:500]) {
			t.Error("a viewer's frames differ from the first viewer's")
		}
	}
	if n := origin.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
	if n := e.feedStatus(clockPath).Watching; n != 11 {
		t.Errorf("the status has %d viewers, want 11", n)
	}
	proxytest.WaitFor(t, "the bytes sent are counted", func() bool {
		return e.feedStatus(clockPath).Viewers[0].SentBytes >= 3000
	})
	if res, _ := readStream(t, url+clockPath+".mp3", 1); res.StatusCode != http.StatusUnsupportedMediaType {
		t.Errorf("MP3 of a stream without MP3: %s, want 415", res.Status)
	}
	if _, b := readStream(t, url+"/podcast.mp3", 6); string(b) != "a file" {
		t.Errorf("got %q, want the origin's file", b)
	}
	if res, _ := readStream(t, url+"/nothing.mp3", 1); res.StatusCode != http.StatusNotFound {
		t.Errorf("unknown path: %s, want 404", res.Status)
	}
}

// Old radios use HTTP/1.0, and recognize only lowercase ICY headers.
func TestHTTP10RadioClient(t *testing.T) {
	t.Parallel()
	_, url, _ := startHTTPEdge(t, edgeOptions(), &fileMode{}, &proxytest.FakeAdmitter{})
	c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	proxytest.Must(t, err)
	defer c.Close()
	c.SetDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports it
	_, err = io.WriteString(c, "GET "+clockPath+".aac HTTP/1.0\r\nicy-metadata:1\r\n\r\n")
	proxytest.Must(t, err)
	b := make([]byte, 3000)
	_, err = io.ReadFull(c, b)
	proxytest.Must(t, err)
	head, body, _ := strings.Cut(string(b), "\r\n\r\n")
	if !strings.HasPrefix(head, "HTTP/1.") || !strings.Contains(head, " 200 OK") ||
		!strings.Contains(head, "\r\nicy-metaint: 16000\r\n") ||
		strings.Contains(head, "hunked") || !strings.HasPrefix(body, "\xff\xf1") {
		t.Errorf("%s\n\n%.4x", head, body)
	}
}
