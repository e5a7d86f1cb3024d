//go:build e2e

package bench

import (
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

var mediaMTXBinary = flag.String("mediamtx", "", "the MediaMTX `binary` that BenchmarkLive compares Weir with")

// The rows in which the server pulls cameras over RTSP with TCP, whether or not they have a viewer. The cameras are the
// streams of another MediaMTX, which sends each packet at once, as they do.
const (
	idleCamerasRow   = "mediamtx-cameras-idle"
	viewedCamerasRow = "mediamtx-cameras-viewed"
	slowCamerasRow   = "mediamtx-cameras-slow"
)

// mediaMTXRows run both servers with their defaults, so their LL-HLS differs: MediaMTX has shorter parts, and separate
// audio.
var mediaMTXRows = []liveRow{
	{"mediamtx-rtsp", 1, 150, "rtsp", 3 * time.Second, 2 * time.Second},
	{"mediamtx-rtmp", 1, 150, "rtmp", 3 * time.Second, 2 * time.Second},
	{"mediamtx-ll-hls", 1, 80, "ll-hls", 6 * time.Second, 4 * time.Second},
	{idleCamerasRow, 100, 0, "", 10 * time.Second, 0},
	{viewedCamerasRow, 100, 100, "rtsp", 10 * time.Second, 3 * time.Second},
	{slowCamerasRow, 100, 100, "rtsp", 10 * time.Second, 3 * time.Second},
}

func (r liveRow) hasCameras() bool { return strings.HasPrefix(r.name, "mediamtx-cameras") }

// kbits returns the bit rate of the row's video.
func (r liveRow) kbits() int {
	switch {
	case r.fps() != liveFPS:
		return 200
	case r.hasCameras():
		return 1000
	}
	return 2000
}

// cameras returns the URLs of the row's cameras at an origin, by the path at which the server has them.
func (r liveRow) cameras(origin *liveTarget) map[string]string {
	all := map[string]string{}
	for i := range r.streams {
		all[fmt.Sprint("live/s", i)] = fmt.Sprintf(origin.urls["rtsp"], i)
	}
	return all
}

// startMediaMTX turns off the protocols that no row uses.
func startMediaMTX(b *testing.B, row liveRow) *liveTarget {
	type path struct {
		Source    string `json:"source,omitempty"`
		Transport string `json:"rtspTransport,omitempty"`
	}
	paths, origin := map[string]path{"all_others": {}}, row.startOrigin(b)
	if row.hasCameras() {
		for name, url := range row.cameras(origin) {
			paths[name] = path{url, "tcp"}
		}
	}
	web, rtmp, rtsp := proxytest.ClosedAddr(b), proxytest.ClosedAddr(b), proxytest.ClosedAddr(b)
	config, err := json.Marshal(map[string]any{
		"logLevel": "error", "rtspTransports": []string{"tcp"}, "rtspAddress": rtsp, "rtmpAddress": rtmp,
		"hlsAddress": web, "webrtc": false, "srt": false, "paths": paths,
	})
	proxytest.Must(b, err)
	file := proxytest.File(b, "mediamtx.yml", config)
	cmd := exec.Command(*mediaMTXBinary, file)
	cmd.Dir = filepath.Dir(file) // for the certificates that it generates
	// Older versions refuse this setting in the file.
	cmd.Env = append(cmd.Environ(), "MTX_MOQ=no")
	return &liveTarget{measuredProcess: startMeasured(b, "mediamtx", rtmp, cmd), origin: origin, urls: map[string]string{
		"rtmp": "rtmp://" + rtmp + "/live/s%d", "rtsp": "rtsp://" + rtsp + "/live/s%d",
		"ll-hls": "http://" + web + "/live/s%d/index.m3u8",
	}}
}
