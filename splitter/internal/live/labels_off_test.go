package live

import (
	"bytes"
	"testing"

	"weir/proxy/config/source"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
)

func TestAudioOff(t *testing.T) {
	f := &Feed{
		reg:    &Registry{cfg: RegistryConfig{Pool: flow.NewFanoutPool(1, 0)}},
		labels: source.TrackOptions{Audio: []string{"off"}},
	}
	f.Attach(proxytest.ParseSDP(t, proxytest.SDPVideoAudio))
	for _, audio := range []string{"", "m=audio 0 RTP/AVP 8\r\n"} { // another edge, and a backup
		next := proxytest.ParseSDP(t, proxytest.SDPHead+audio+proxytest.SDPH264)
		if !media.Compatible(f.SDP, f.Label(next), false) {
			t.Errorf("viewers cannot continue with %q", audio)
		}
		f.Attach(next)
	}
	if all := f.Flow.Session().Media; len(all) != 1 || bytes.Contains(f.ViewerSDP, []byte("audio")) {
		t.Errorf("the feed has %s", TrackList(all))
	}
}
