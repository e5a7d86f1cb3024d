package rtmp

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

func TestHTTPFLVSource(t *testing.T) {
	const frames = 100
	body := []byte("FLV\x01\x04\x00\x00\x00\x09\x00\x00\x00\x00")
	body = audioMetadata.Append(body)
	for i := range uint32(frames) {
		body = message{Type: flv.Audio, Time: 20 * i, Body: []byte("\x72" + strings.Repeat("a", 160))}.Append(body)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/file" {
			w.Write(body[:500]) //nolint:errcheck // the client reports it
		} else {
			w.Write(body) //nolint:errcheck // likewise; this is too long for a Content-Length
		}
	}))
	defer server.Close()
	open := func(path string) (live.Source, error) {
		client := fetch.NewSourceHTTPClient(livetest.Dial(t, t.Context(), server.URL+path), nil)
		return fetch.Open(t.Context(), client, []fetch.StreamFormat{FLVFormat})
	}
	if _, err := open("/file"); err == nil || !strings.Contains(err.Error(), "not a live stream") {
		t.Errorf("a file: %v", err)
	}
	s, err := open("/live")
	proxytest.Must(t, err)
	defer s.Close()
	sink := livetest.NewTSSink()
	err = s.Run(t.Context(), sink)
	codec := s.Description().Media[0].Encoding
	if !errors.Is(err, io.EOF) || len(sink.Payloads) != frames || codec != "PCMA" {
		t.Errorf("%d frames of %s, then %v", len(sink.Payloads), codec, err)
	}
}
