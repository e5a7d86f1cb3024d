package splitter_test

import (
	"bytes"
	"net/http"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/flv"
)

// An FLV response names its tracks, and starts with their configurations and a keyframe. An HTTP origin's file of the
// same name takes precedence.
func TestFLVOverHTTP(t *testing.T) {
	t.Parallel()
	_, url, _ := startHTTPEdge(t, edgeOptions(),
		&fileMode{content: map[string]string{"/live/video.flv": "a file"}}, &proxytest.FakeAdmitter{})
	res, b := readStream(t, url+clockPath+".flv", 64<<10)
	if h := res.Header; h.Get("Content-Type") != "video/x-flv" || h.Get("Access-Control-Allow-Origin") != "*" {
		t.Errorf("the header is %v", h)
	}
	tags, ok := bytes.CutPrefix(b, []byte("FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00"))
	var starts []byte
	for tag := range flv.Tags(tags) {
		starts = append(append(starts, byte(tag.Type)), tag.Body[:2]...)
	}
	if want := "\x12\x02\x00" + "\x09\x17\x00" + "\x08\xaf\x00" + "\x09\x17\x01"; !ok ||
		!bytes.HasPrefix(starts, []byte(want)) {
		t.Errorf("the stream starts with % x, and its tags with % .12x", b[:13], starts)
	}
	if res, b := readStream(t, url+"/live/video.flv", 6); string(b) != "a file" {
		t.Errorf("the origin's file: %s, %q", res.Status, b)
	}
	if res, _ := readStream(t, url+"/live/none.flv", 0); res.StatusCode != http.StatusNotFound {
		t.Errorf("unknown path: %s, want 404", res.Status)
	}
}
