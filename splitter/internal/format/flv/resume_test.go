package flv

import (
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

type resumingTranscript struct{ transcript }

func (r *resumingTranscript) Resume() bool {
	r.WriteString(" resume")
	return true
}

// Each connection leaves out what earlier ones have delivered of its cached GOP, whatever its timestamps.
func TestReconnectRepeatsNothing(t *testing.T) {
	var previous *Demuxer
	connect := func(want string, steps ...step) {
		t.Helper()
		d, now := &Demuxer{}, time.Now()
		for _, s := range append([]step{v(0, videoConfig), a(0, audioConfig)}, steps...) {
			d.Write(s.Tag, now)
		}
		_, err := d.Describe(now.Add(trackTimeout))
		proxytest.Must(t, err)
		if previous != nil {
			d.Follow(previous)
		}
		got := &resumingTranscript{transcript{isVideo: []bool{true, false}}}
		proxytest.Must(t, d.Flush(got, now))
		if text := strings.ReplaceAll(got.String(), ".", ""); text != want {
			t.Errorf("got %q, want %q", text, want)
		}
		previous = d
	}
	connect(" v0 a480 v40", v(5000, key), a(5010, audioFrame), v(5040, delta))
	connect(" resume", v(0, key))
	connect(" resume a2400 v80", v(0, key), a(10, audioFrame), v(40, delta), a(50, audioFrame), v(80, delta))
	connect(" v0 v40", v(5000, key[:len(key)-1]+"\x85"), v(5040, delta))
}

// A relay may start a connection several GOPs in the past.
func TestReplayIsReported(t *testing.T) {
	first, second := key[:len(key)-1]+"\x85", key[:len(key)-1]+"\x86"
	connect := func(previous *Demuxer, keyframes ...string) (d *Demuxer, isReplay bool) {
		d = &Demuxer{OnReplay: func() { isReplay = true }}
		now := time.Now()
		d.Write(v(0, videoConfig).Tag, now)
		for i, k := range keyframes {
			d.Write(v(uint32(1000*i), k).Tag, now)
		}
		_, err := d.Describe(now.Add(trackTimeout))
		proxytest.Must(t, err)
		d.Follow(previous)
		proxytest.Must(t, d.Flush(&resumingTranscript{transcript{isVideo: []bool{true}}}, now))
		return d, isReplay
	}
	previous, _ := connect(&Demuxer{}, first, key)
	if _, isReplay := connect(previous, first, key, second); !isReplay {
		t.Error("a replay of two GOPs is not reported")
	}
	if _, isReplay := connect(previous, second); isReplay {
		t.Error("a new GOP is reported as a replay")
	}
}
