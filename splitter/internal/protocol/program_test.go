package protocol

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// Opening an HLS or UDP source with a missing program fails, and the error lists the existing programs.
// TestTSStartsAtKeyframe covers continuous HTTP.
func TestMissingProgram(t *testing.T) {
	clip := livetest.Clip(t)
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	f := func(s live.Source, err error) {
		t.Helper()
		if err == nil {
			s.Close()
		}
		if err == nil || proxy.Refused(err).Reason != proxy.OriginBad ||
			!strings.Contains(err.Error(), "no program 5: it has [1]") {
			t.Error(err)
		}
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/list" {
			fmt.Fprint(w, "#EXTM3U\n#EXT-X-TARGETDURATION:8\n#EXTINF:8,\nclip\n")
			return
		}
		w.Write(clip) //nolint:errcheck // the client may have left
	}))
	defer server.Close()
	f(openURL(t, ctx, server.URL+"/list#program=5"))

	to := proxytest.Host() + ":5004"
	sender, err := net.Dial("udp4", to)
	proxytest.Must(t, err)
	defer sender.Close()
	group, err := url.Parse("udp://@" + to + "#program=5")
	proxytest.Must(t, err)
	opened := make(chan struct{})
	go func() {
		defer close(opened)
		f(Open(ctx, &proxy.Link{URL: group}, live.OpenSourceOptions{}))
	}()
	// start after the first PAT and PMT
	for at := 300 * tsrtp.PacketSize; ; at = (at +
		tsrtp.PacketsPerRTP*tsrtp.PacketSize) % (len(clip) - tsrtp.PacketsPerRTP*tsrtp.PacketSize) {
		sender.Write(clip[at:][:tsrtp.PacketsPerRTP*tsrtp.PacketSize]) //nolint:errcheck
		select {
		case <-opened:
			return
		case <-time.After(100 * time.Microsecond):
		}
	}
}
