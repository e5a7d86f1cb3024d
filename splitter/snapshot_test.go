package splitter_test

import (
	"net/http"
	"strings"
	"testing"

	"weir/proxy"
)

// Without a decoder, snapshot.jpg is a 404 that points to snapshot.mp4.
func TestSnapshotWithoutDecoder(t *testing.T) {
	t.Parallel()
	_, url, _ := startHTTPEdge(t, edgeOptions(), &fileMode{}, proxy.Open)
	get(t, url+clockPath+"/live.mp4")
	res := get(t, url+clockPath+"/snapshot.jpg")
	if got := readBody(t, res); res.StatusCode != http.StatusNotFound || !strings.Contains(got, "snapshot.mp4") {
		t.Errorf("%s: %s", res.Status, got)
	}
}
