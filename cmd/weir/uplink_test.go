package main

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A reload lowers the bandwidth to a tenth of one stream. That stream goes on, and another is refused.
func TestProgramRefusesAStreamThatDoesNotFit(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"splitter", "passthrough"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			origin := edgetest.Origin(t, origintest.Options{Live: []string{"/other"}})
			config := proxytest.File(t, "weir.yaml", nil)
			p := startProgram(t, "-config %s -mode %s -origin %s", config, mode, origin.URL())
			running := edgetest.Watch(t, p.rtsp+harness.LivePath, "tcp")
			proxytest.Must(t, os.WriteFile(config, []byte("origin.bandwidth: 64kbit/s"), 0o600))
			res, err := http.Post(p.admin+"/api/v1/config/reload", "", nil)
			proxytest.Must(t, err)
			res.Body.Close()
			wantBody(t, p.admin+"/api/v1/node", `"origin_limit_bits_per_second":64000`)

			other := rtspclient.Options{URL: p.rtsp + "/other", Timeout: proxytest.Timeout}
			if trial, err := edgetest.Open(other); err == nil { // it plays until it has been measured
				defer trial.Leave()
				proxytest.WaitFor(t, "the end of the trial", func() bool { return trial.Err() != nil })
			}
			const want = "453 Not Enough Bandwidth: the stream needs"
			if _, err := edgetest.Open(other); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
			awaitMedia(t, running)
			if mode == "splitter" {
				awaitFLV(t, p.http+harness.LivePath+".flv")
			}
		})
	}
}
