package live

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"
	"github.com/bluenviron/mediacommon/v2/pkg/formats/mpegts"
	"github.com/bluenviron/mediacommon/v2/pkg/formats/mpegts/codecs"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media/frames"
)

// newTSFeed returns a running feed that has received stream over the last 8 s.
func newTSFeed(t *testing.T, stream []byte) *Feed {
	t.Helper()
	f := addFeed(newTestRegistry(t, time.Second), "/tv")
	f.Attach(proxytest.ParseSDP(t, "v=0\r\ns=-\r\nt=0 0\r\nm=video 0 RTP/AVP 33\r\n"))
	at := time.Now().Add(-8 * time.Second)
	f.Flow.Begin(f.SDP, at)
	t.Cleanup(func() { f.Flow.End(time.Now()) })
	f.state = Up
	sendTS(f, stream, 0, at)
	return f
}

// sendTS writes a transport stream to the feed as RTP, spread over 8 s. The first sequence number is seq+1.
func sendTS(f *Feed, stream []byte, seq uint16, at time.Time) {
	step := 8 * time.Second / time.Duration(len(stream)/1316)
	for payload := range slices.Chunk(stream, 1316) {
		seq++
		pkt := append([]byte{0x80, 33, byte(seq >> 8), byte(seq), 0, 0, 0, 0, 1, 2, 3, 4}, payload...)
		binary.BigEndian.PutUint32(pkt[4:], uint32(int(seq)*int(step/time.Microsecond)*9/100))
		f.Flow.Packet(0, pkt, at.Add(time.Duration(seq)*step))
	}
}

// replaceAACStreamType changes the AAC stream type in each PMT, and updates the CRC.
func replaceAACStreamType(stream []byte, streamType byte) {
	for p := range slices.Chunk(stream, 188) {
		if p[1]&0x1f != 0x10 || p[2] != 0 || p[5] != 2 {
			continue
		}
		table := p[5:][:3+int(binary.BigEndian.Uint16(p[6:])&0xfff)]
		for e := table[12:]; len(e) > 8; e = e[5+int(e[4]):] {
			if e[0] == 0x0f {
				e[0] = streamType
			}
		}
		sum := ^uint32(0)
		for _, b := range table[:len(table)-4] {
			sum ^= uint32(b) << 24
			for range 8 {
				sum = sum<<1 ^ sum>>31*0x04c11db7
			}
		}
		binary.BigEndian.PutUint32(table[len(table)-4:], sum)
	}
}

// If the PMT has changed within the GOP cache, the demuxer reports the current tracks.
func TestDemuxUsesCurrentPMT(t *testing.T) {
	clip, err := os.ReadFile("../../../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	replaceAACStreamType(clip[:len(clip)/188/2*188], 0x03)
	f := newTSFeed(t, clip)
	ready := f.demux.start()
	defer f.demux.close()
	select {
	case <-ready:
	default:
		t.Fatal("the tracks are not known")
	}
	if _, media := f.Elementary(); len(media) != 2 || !media[1].IsPlayable() || media[1].Encoding != "MPEG4-GENERIC" {
		t.Errorf("tracks %+v, want video and AAC", media)
	}
}

// A silent track shows in the status, and so does a late one that no longer restarts the outputs.
func TestDemuxWarnsOfLateTrack(t *testing.T) {
	clip, err := os.ReadFile("../../../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	const audioPID = 0x101
	var silent []byte
	for p := range slices.Chunk(clip, 188) {
		if binary.BigEndian.Uint16(p[1:])&0x1fff != audioPID {
			silent = append(silent, p...)
		}
	}
	f := newTSFeed(t, silent)
	f.demux.restarts = len(emptyTrackTimeouts)
	f.demux.start()
	defer f.demux.close()
	warnings := func() []string {
		for more := true; more; {
			more, err = f.demux.flush()
			proxytest.Must(t, err)
		}
		return f.warnings.list()
	}
	if got := warnings(); len(got) != 0 {
		t.Errorf("warnings before the audio starts: %q", got)
	}
	if tracks, _ := f.ProbeTracks(); len(tracks) != 2 || !strings.Contains(tracks[1].Omitted, "no frame") {
		t.Errorf("the silent audio is not explained in %+v", tracks)
	}
	sendTS(f, clip, uint16((len(silent)+1315)/1316), time.Now())
	if got := warnings(); len(got) != 1 {
		t.Errorf("warnings after the audio has started: %q", got)
	}
}

// A request that waits for the first keyframe keeps the feed alive, and then has time to subscribe.
func TestWaitingRequestKeepsFeedAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newUpFeed(t, time.Second)
		f.SDP = proxytest.ParseSDP(t, "v=0\r\ns=-\r\nt=0 0\r\nm=video 0 RTP/AVP 33\r\n")
		f.demux.demuxer, f.demux.ready = f.demux.newDemuxer(), make(chan struct{})
		time.AfterFunc(4*time.Second, func() { close(f.demux.ready) })
		go f.WaitElementary(t.Context())
		synctest.Wait()
		if got, want := timeUntilIdle(f), 4*time.Second+DefaultJoinGrace; got != want {
			t.Errorf("idle after %v, want %v", got, want)
		}
	})
}

func TestDemuxOfEndedFeedDoesNotBlock(t *testing.T) {
	f := addFeed(newTestRegistry(t, time.Second), "/tv")
	f.state = Ended
	select {
	case <-f.demux.start():
	default:
		t.Error("the demuxer of an ended feed is not ready at once")
	}
}

// The demuxer keeps running while a viewer may be waiting for the first keyframe, or is about to join. Otherwise it
// stops when idle.
func TestDemuxIdleTimeout(t *testing.T) {
	clip, err := os.ReadFile("../../../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	f := func(stream []byte, ago time.Duration, joins, want bool) {
		t.Helper()
		f := newTSFeed(t, stream)
		a := &f.demux
		a.start()
		defer a.close()
		a.lastUsed = time.Now().Add(-ago)
		if joins {
			f.Elementary()
		}
		a.flush() //nolint:errcheck // the stream is valid
		if isRunning := a.demuxer != nil; isRunning != want {
			t.Errorf("%d bytes, last used %v ago, output joins: %v: demuxing: %v", len(stream), ago, joins, isRunning)
		}
	}
	tables := clip[:1316]
	f(tables, KeyframeTimeout/2, false, true)
	f(tables, 2*KeyframeTimeout, false, false)
	f(clip, 2*DefaultJoinGrace, false, false)
	f(clip, 2*DefaultJoinGrace, true, true)

	late := newTSFeed(t, tables)
	ready := late.demux.start()
	defer late.demux.close()
	late.demux.lastUsed = time.Now().Add(-2 * DefaultJoinGrace)
	sendTS(late, clip[1316:], 1, time.Now())
	late.demux.flush() //nolint:errcheck // the stream is valid
	select {
	case <-ready:
		if late.demux.demuxer == nil {
			t.Error("the demuxer stopped as soon as the tracks were known")
		}
	default:
		t.Error("the tracks are not known")
	}
}

// A second language that starts late, or returns after hours, is in sync although it arrives half a second after the
// main audio. Subtitles beside the MPEG-TS keep their times too.
func TestDemuxKeepsLateTracksInSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := addFeed(newTestRegistry(t, 24*time.Hour), "/tv")
		s := proxytest.ParseSDP(t, "v=0\r\ns=-\r\nt=0 0\r\nm=video 0 RTP/AVP 33\r\n"+
			"m=text 0 RTP/AVP 97\r\na=rtpmap:97 X-WEBVTT/90000\r\n")
		f.Attach(s).Begin(s, time.Now())
		defer func() { f.Flow.End(time.Now()) }()
		f.state = Up
		f.demux.start()
		defer f.demux.close()

		var ts bytes.Buffer
		aac := &codecs.MPEG4Audio{Config: mpeg4audio.AudioSpecificConfig{Type: 2, SampleRate: 48000, ChannelCount: 2}}
		w := &mpegts.Writer{W: &ts, Tracks: []*mpegts.Track{{Codec: aac}, {Codec: aac}}}
		proxytest.Must(t, w.Initialize())
		const step = 4 * time.Second
		var ticks int64
		whole, cues := frames.Packetizer{Type: 33}, frames.Packetizer{Type: 97}
		to := func(track int) func([]byte) { return func(pkt []byte) { f.Flow.Packet(track, pkt, time.Now()) } }
		play := func(d time.Duration, hasFurther bool) {
			for range d / step {
				ticks += int64(step/time.Second) * 90000
				proxytest.Must(t, w.WriteMPEG4Audio(w.Tracks[0], ticks, [][]byte{{1}}))
				if hasFurther {
					proxytest.Must(t, w.WriteMPEG4Audio(w.Tracks[1], ticks-45000, [][]byte{{2}}))
					cues.WriteSparse([]byte("\n\x03"), step, uint32(ticks+90000), to(1))
				}
				whole.WriteAudio("", ts.Next(ts.Len()), uint32(ticks), to(0))
				_, err := f.demux.flush()
				proxytest.Must(t, err)
				<-time.After(step)
			}
		}
		for _, pause := range []time.Duration{time.Minute, 2 * time.Minute, 2 * time.Hour} {
			play(pause, false)
			play(3*step, true)
			src, sections := f.Elementary()
			r, last := src.NewHistoryReader(), map[string]time.Duration{}
			for pkt, track := r.Packet(); pkt != nil; pkt, track = r.Packet() {
				last[fmt.Sprint(sections[track].Type, pkt[len(pkt)-1])] = r.PTS(rtp.Timestamp(pkt), track)
			}
			r.Stop()
			for name, want := range map[string]time.Duration{"audio2": -time.Second / 2, "text3": time.Second} {
				got, ok := last[name]
				if off := (got - last["audio1"] - want).Round(time.Millisecond); !ok || off%step != 0 {
					t.Errorf("after %v, the newest PTS are %v", pause, last)
				}
			}
		}
	})
}
