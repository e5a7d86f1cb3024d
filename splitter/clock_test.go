package splitter_test

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bluenviron/mediacommon/v2/pkg/formats/fmp4"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// A sharedEncoder sends the same frames at the same times to each connection: 25 fps of H.264 whose frames hold their
// number, and AAC. Its video timestamps wrap after 21.5 s.
type sharedEncoder struct {
	start     time.Time
	gop       int // in frames; 0 for no video
	audioRate int
}

func (e *sharedEncoder) sdp() string {
	audio := fmt.Sprintf("m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/%d/1\r\na=control:1\r\n", e.audioRate) +
		"a=fmtp:97 sizelength=13;indexlength=3;indexdeltalength=3\r\n"
	if e.gop == 0 {
		return proxytest.SDPHead + audio
	}
	return videoSDP + "a=fmtp:96 sprop-parameter-sets=Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA=\r\n" + audio
}

func (e *sharedEncoder) play(conn net.Conn) {
	const frame = 40 * time.Millisecond
	var out []byte
	onChannel := func(channel int) func([]byte) {
		return func(pkt []byte) { out = append(append(out, '$', byte(channel), 0, byte(len(pkt))), pkt...) }
	}
	video, audio := frames.Packetizer{Type: 96, Most: 200}, frames.Packetizer{Type: 97, Most: 200}
	audioFrames := func(n int) int { return (n*e.audioRate/25 + 1023) / 1024 }
	for n := int(time.Since(e.start)/frame) + 1; ; n++ {
		<-time.After(time.Until(e.start.Add(time.Duration(n) * frame)))
		out = out[:0]
		if e.gop > 0 {
			header := map[bool]string{true: "\x65\x88", false: "\x41\x9a"}[n%e.gop == 0]
			video.WriteNAL(rtp.H264, fmt.Append([]byte(header), n), uint32(n*3600-1935000), true, onChannel(0))
		}
		for i := audioFrames(n); i < audioFrames(n+1); i++ {
			audio.WriteAudio(media.AAC, fmt.Append(nil, "#", i), uint32(i*1024+77), onChannel(2*min(e.gop, 1)))
		}
		if _, err := conn.Write(out); err != nil {
			return
		}
	}
}

// A listedSegment is when a segment starts.
type listedSegment struct {
	dts  uint32 // wraps, as an RTP timestamp does
	date time.Time
}

var segmentEntry = regexp.MustCompile(`DATE-TIME:(\S+)\n#EXTINF:\S+\n(\S+)`)

// playHLS plays a stream for the given time, and returns its segments by the content of their first frame.
func (e pipeEdge) playHLS(t *testing.T, path string, d time.Duration) map[string]listedSegment {
	get := func(name string) []byte {
		b, err := io.ReadAll(e.get(t, path+"/"+name).Body)
		proxytest.Must(t, err)
		return b
	}
	get("plain.m3u8")
	all, isKnown := map[string]listedSegment{}, map[string]bool{}
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(time.Second) {
		for _, m := range segmentEntry.FindAllStringSubmatch(string(get("weir_plain.m3u8")), -1) {
			if isKnown[m[2]] {
				continue
			}
			var parts fmp4.Parts
			proxytest.Must(t, parts.Unmarshal(get(m[2])))
			date, err := time.Parse(time.RFC3339, m[1])
			proxytest.Must(t, err)
			first := parts[0].Tracks[0]
			name := bytes.TrimLeft(first.Samples[0].Payload, "\x00\x03\x04\x05\x06\x65\x41\x88\x9a#")
			all[fmt.Sprintf("%05s", name)], isKnown[m[2]] = listedSegment{uint32(first.BaseTime), date}, true
		}
	}
	return all
}

// Feeds of the same frames have the same cuts, timestamps and dates, whenever they and their first viewers start.
func TestOneClockPerStream(t *testing.T) {
	t.Parallel()
	f := func(t *testing.T, gop int) {
		encoder, camera := &sharedEncoder{time.Now(), gop, 16000}, &pipeCamera{}
		camera.serve(t, &scriptedOrigin{sdp: encoder.sdp(), play: encoder.play})
		e := startPipeEdge(t, edgeOptions(), camera)
		var results [4]map[string]listedSegment
		var wg sync.WaitGroup
		for i, after := range [][2]time.Duration{{0, 0}, {3000, 0}, {300, 12_700}, {23_100, 0}} { // the feed, and HLS
			wg.Go(func() {
				path := fmt.Sprint("/", i)
				<-time.After(after[0] * time.Millisecond)
				go io.Copy(io.Discard, e.get(t, path+".flv").Body) //nolint:errcheck // it ends with the test
				<-time.After(after[1] * time.Millisecond)
				results[i] = e.playHLS(t, path, time.Until(encoder.start.Add(40*time.Second)))
			})
		}
		wg.Wait()
		reference := slices.Sorted(maps.Keys(results[0]))
		for i, got := range results {
			cuts := slices.Sorted(maps.Keys(got))
			if i != 2 { // without a history, the first segment starts at the first keyframe
				cuts = cuts[1:]
			}
			cuts = cuts[:len(cuts)-1] // the players reload at different times
			at := slices.Index(reference, cuts[0])
			if len(cuts) < 3 || at < 0 || !slices.Equal(reference[at:min(at+len(cuts), len(reference))], cuts) {
				t.Fatalf("feed %d cuts at frames %v, and feed 0 at %v", i, cuts, reference)
			}
			for _, cut := range cuts {
				a, b := got[cut], results[0][cut]
				if a.dts != b.dts || a.date.Sub(b.date).Abs() > 40*time.Millisecond {
					t.Errorf("frame %s is at %v in feed %d, and at %v in feed 0", cut, a, i, b)
				}
			}
		}
	}
	for _, gop := range []int{0, 1, 12, 25, 30, 50, 75} {
		t.Run(fmt.Sprint("GOP of ", gop), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { f(t, gop) }) })
	}
}
