package sources

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A programme that is not there is refused before anybody watches, with those that are. (TestFirstViewer has endless answers.)
func TestNoProgramme(t *testing.T) {
	clip, err := os.ReadFile("../../proxy/origintest/clip.ts")
	proxytest.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	f := func(s Source, err error) {
		t.Helper()
		if err == nil {
			s.Close()
		}
		if err == nil || proxy.Refused(err).Reason != proxy.OriginBad || !strings.Contains(err.Error(), "no programme 5: it has [1]") {
			t.Error(err)
		}
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/list" {
			fmt.Fprint(w, "#EXTM3U\n#EXT-X-TARGETDURATION:8\n#EXTINF:8,\nclip\n")
			return
		}
		w.Write(clip) //nolint:errcheck // the source may have gone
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
		f(Open(ctx, &proxy.Link{URL: group}))
	}()
	for at := 300 * PacketSize; ; at = (at + PacketsPerRTP*PacketSize) % (len(clip) - PacketsPerRTP*PacketSize) { // somewhere behind the first tables
		sender.Write(clip[at:][:PacketsPerRTP*PacketSize]) //nolint:errcheck // nobody may listen yet
		select {
		case <-opened:
			return
		case <-time.After(100 * time.Microsecond):
		}
	}
}
