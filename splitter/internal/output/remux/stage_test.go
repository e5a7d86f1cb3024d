package remux

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/media/frames"
)

// A frameLog is an output and a sink that describes each frame that it gets.
type frameLog struct {
	media.PlainSink
	tracks []media.Track
	frames map[int][]string // by track
	detach func()
}

func (l *frameLog) Tracks() []media.Track                { return l.tracks }
func (l *frameLog) Flush(flow.DatagramBatch) (more bool) { return false }
func (l *frameLog) Abort(error)                          {}

func (l *frameLog) WriteFrame(f *media.Frame) {
	l.frames[f.Track] = append(l.frames[f.Track], fmt.Sprintf("%v %v %q", f.PTS, f.Duration, f.Data))
}

// Packagers that start at different times get the same frames without a gap, from one depacketizer per track. A sparse
// track shares their timeline.
func TestStageIsShared(t *testing.T) {
	t.Parallel()
	desc := proxytest.ParseSDP(t, proxytest.SDPHead+"m=video 0 RTP/AVP 96\na=rtpmap:96 H264/90000\n"+
		"a=fmtp:96 sprop-parameter-sets=Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA=\n"+
		"m=audio 0 RTP/AVP 0\nm=text 0 RTP/AVP 98\na=rtpmap:98 x-cues/1000\n")
	feed, _ := livetest.CameraFeed(t, livetest.NewRegistry(t, live.RegistryConfig{}, nil), time.Now())
	src, start := flow.NewFanoutPool(1, 0).New(desc), time.Now()
	src.Begin(desc, start)
	defer src.End(start)
	stage := stageOf(feed, src)
	attach := func(tracks ...media.Track) *frameLog {
		l := &frameLog{tracks: tracks, frames: map[int][]string{}}
		l.detach = stage.Join(l).Attach(l, (*flow.Flow).NewReader)
		return l
	}
	packetizers, n := [3]frames.Packetizer{{Type: 96, Most: 99}, {Most: 999}, {Type: 98, Most: 99}}, 0
	send := func(count int) {
		for end := n + count; n < end; n++ {
			to := func(track int) func([]byte) {
				return func(pkt []byte) { src.Packet(track, pkt, start.Add(time.Duration(n)*40*time.Millisecond)) }
			}
			header := map[bool]string{true: "\x65\x88", false: "\x41\x9a"}[n%25 == 0]
			packetizers[0].WriteNAL(rtp.H264, fmt.Append([]byte(header), n), uint32(n*3600), true, to(0))
			packetizers[1].WriteAudio(media.Mulaw, fmt.Appendf(nil, "%320d", n), uint32(n*320), to(1))
			if n == 90 {
				packetizers[2].WriteAudio(media.Mulaw, []byte("a cue"), 555, to(2))
			}
			stage.Flush(nil)
		}
	}
	first := attach(stage.Tracks()[:2]...)
	send(37)
	radio := attach(stage.Tracks()[1])
	send(20)
	late := attach(stage.Tracks()...)
	send(3)
	if len(stage.readers) != 1 {
		t.Errorf("%d readers, want 1", len(stage.readers))
	}
	send(40)
	for _, l := range []*frameLog{radio, late} {
		for _, track := range l.tracks[:min(len(l.tracks), 2)] {
			got, all := l.frames[track.ID], first.frames[track.ID]
			if len(got) < 45 || !slices.Equal(got, all[len(all)-len(got):]) {
				t.Errorf("%s: %d frames differ from those of the first packager:\n%.60q", track.Kind, len(got), got)
			}
		}
	}
	want := fmt.Sprintf(`%v 0s "a cue"`, media.Time(frames.TimelineStart+90*3600, 90000).Round(time.Millisecond))
	if got := late.frames[2]; len(got) != 1 || got[0][:5] != want[:5] {
		t.Errorf("the sparse track has %q, want %q", got, want)
	}
	before := len(late.frames[0])
	first.detach()
	send(5)
	if len(late.frames[0]) != before+5 || len(first.frames[0]) != 99 {
		t.Errorf("after the first packager has left, it has %d frames, and another has %d more",
			len(first.frames[0]), len(late.frames[0])-before)
	}
}
