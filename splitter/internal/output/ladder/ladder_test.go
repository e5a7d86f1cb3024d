package ladder_test

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/dash"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/output/ladder"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

const (
	frameInterval = 40 * time.Millisecond
	videoSDP      = "m=video 0 RTP/AVP 96\na=rtpmap:96 H264/90000\n" +
		"a=fmtp:96 sprop-parameter-sets=Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA=\n"
	audioSDP = "m=audio 0 RTP/AVP 0\n"
	textSDP  = "m=text 0 RTP/AVP 97\na=rtpmap:97 X-WEBVTT/90000\na=lang:de\n"
)

// An encoder is one output for a scene whose frames are numbered. Each frame names its number.
type encoder struct {
	gop, phase int           // in frames
	latency    int           // likewise
	delay      time.Duration // of the arrival, beyond latency
	padding    int           // bytes in each frame
	kbps       int           // as declared
	base       uint32
	isHalfRate bool // it leaves out the odd frames
	hasAudio   bool
	hasSpeech  bool                // no two audio frames are equal
	hasCues    bool                // one with each keyframe; it needs hasAudio
	timestamp  func(frame int) int // of the video, without base; nil is 25 frames per second

	feed   *live.Feed
	isDown bool
	isMute bool
	out    [3]frames.Packetizer
}

func (e *encoder) send(tick int) {
	n := tick - e.latency
	if e.isDown || n < 0 || (e.isHalfRate && n%2 == 1) {
		return
	}
	arrival := time.Now().Add(e.delay)
	to := func(track int) func([]byte) { return func(pkt []byte) { e.feed.Flow.Packet(track, pkt, arrival) } }
	header := "\x41\x9a"
	if n%e.gop == e.phase {
		header = "\x65\x88"
	}
	ts := n * 3600
	if e.timestamp != nil {
		ts = e.timestamp(n)
	}
	nal := fmt.Appendf([]byte(header), "frame %d.%*s", n, e.padding, "")
	e.out[0].WriteNAL(rtp.H264, nal, e.base+uint32(ts), true, to(0))
	if e.hasAudio && !e.isMute {
		samples := bytes.Repeat([]byte{0x80}, 320)
		if e.hasSpeech {
			copy(samples, fmt.Sprint(n))
		}
		e.out[1].WriteAudio(media.Mulaw, samples, e.base+uint32(n*320), to(1))
	}
	if e.hasCues && n%e.gop == e.phase {
		e.out[2].WriteSparse(fmt.Appendf(nil, "\ncue %d.", n), time.Second, e.base+uint32(ts), to(2))
	}
}

// reconnect resumes with other timestamps.
func (e *encoder) reconnect() {
	e.isDown, e.base = false, e.base+12345678
	e.feed.Flow.Begin(e.feed.SDP, time.Now())
}

// A studio has a ladder of encoders, whose first feed has the ladder.
type studio struct {
	t         *testing.T
	encoders  []*encoder
	tick      int
	cutoff    time.Time
	isStandIn bool
	hls       *hls.Ladder
	dash      *dash.Ladder
	pulls     sync.WaitGroup

	mu       sync.Mutex
	packager *ladder.Packager // nil while stopped
}

func newStudio(t *testing.T, hasOneClock bool, encoders ...*encoder) *studio {
	s := &studio{t: t, encoders: encoders}
	openFeeds(t, hasOneClock, encoders)
	s.play(5 * time.Second)
	s.start(hls.NewLadder(hls.Options{}), 0)
	t.Cleanup(s.stop)
	return s
}

// openFeeds gives each encoder a new feed.
func openFeeds(t *testing.T, hasOneClock bool, encoders []*encoder) {
	l := &live.Ladder{HasOneClock: hasOneClock}
	feeds := livetest.NewRegistry(t, live.RegistryConfig{Pull: func(ctx context.Context, f *live.Feed) error {
		text := proxytest.SDPHead + videoSDP + fmt.Sprintf("b=AS:%d\n", encoders[f.Path[1]-'0'].kbps)
		if encoders[f.Path[1]-'0'].hasAudio {
			text += audioSDP
		}
		if encoders[f.Path[1]-'0'].hasCues {
			text += textSDP
		}
		f.Attach(proxytest.ParseSDP(t, text))
		f.MarkUp(live.Origin{Name: "encoder"})
		<-ctx.Done()
		return nil
	}}, livetest.NoBatch)
	for i, e := range encoders {
		key := live.StreamKey{Path: fmt.Sprint("/", i)}
		f, err := feeds.Open(t.Context(), key)
		proxytest.Must(t, err)
		t.Cleanup(f.Hold())
		e.feed, e.out = f, [3]frames.Packetizer{{Type: 96, Most: 99}, {Most: 999}, {Type: 97}}
		l.Renditions = append(l.Renditions, live.Rendition{Key: key})
	}
	encoders[0].feed.SetLadder(l)
}

func (s *studio) start(l *hls.Ladder, at time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hls, s.dash = l, dash.NewLadder(l, "")
	s.packager = ladder.New(ladder.Config{
		Feed: s.encoders[0].feed, Ladder: l, Start: at, Cutoff: s.cutoff, Output: s, Go: s.pulls.Go,
		IsStandIn: s.isStandIn,
	})
	s.packager.Work(time.Now())
}

func (s *studio) stop() {
	s.mu.Lock()
	if s.packager != nil {
		s.packager.Close()
	}
	s.packager = nil
	s.mu.Unlock()
	s.pulls.Wait()
}

// handOver makes a new packager continue the window, as another process would.
func (s *studio) handOver() {
	s.stop()
	var wire bytes.Buffer
	_, err := s.hls.Seal().WriteTo(&wire)
	proxytest.Must(s.t, err)
	sealed, err := hls.Read(&wire, hls.Options{})
	proxytest.Must(s.t, err)
	s.start(sealed.Ladder().Resume(hls.Options{}))
}

func (s *studio) Abort(err error) { s.t.Error(err) }

func (s *studio) Flush(flow.DatagramBatch) (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.packager != nil {
		s.packager.Work(time.Now())
	}
	return false
}

// play runs the encoders, and a DASH player that reloads the manifest.
func (s *studio) play(d time.Duration) {
	for range d / frameInterval {
		for _, e := range s.encoders {
			e.send(s.tick)
		}
		s.tick++
		proxytest.Must(s.t, sleep(s.t.Context(), frameInterval))
		synctest.Wait()
		if s.hls != nil && s.hls.IsOpen() && s.tick%25 == 0 {
			s.manifest()
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *studio) text(a *hls.Response, err error) string {
	s.t.Helper()
	proxytest.Must(s.t, err)
	return string(bytes.Join(a.Pieces, nil))
}

func (s *studio) get(name string) string { return s.text(s.hls.Get(s.t.Context(), name, nil)) }
func (s *studio) manifest() string       { return s.text(s.dash.Manifest(s.t.Context())) }
func (s *studio) index() string          { return s.text(s.hls.Index(s.t.Context(), hls.LowLatencyPlaylist)) }

func (s *studio) playlist(member string) string { return s.get("weir_plain_" + member + ".m3u8") }

var (
	segmentEntry = regexp.MustCompile(`DATE-TIME:(\S+)\n(#EXT-X-GAP\n)?#EXTINF:\S+\n(\S+)`)
	frameName    = regexp.MustCompile(`frame (\d+)\.`)
)

// A segment is what must agree between aligned renditions.
type segment struct {
	frame int // the first one, or -1 in a gap
	dts   uint64
	date  string
}

func (s *studio) segments(member string) (all []segment) {
	for _, entry := range segmentEntry.FindAllStringSubmatch(s.playlist(member), -1) {
		g := segment{frame: -1, date: entry[1]}
		if entry[2] == "" {
			data := s.get(entry[3])
			moof, err := mp4.DecodeBox(0, strings.NewReader(data))
			proxytest.Must(s.t, err)
			g.dts = moof.(*mp4.MoofBox).Traf.Tfdt.BaseMediaDecodeTime()
			fmt.Sscan(frameName.FindStringSubmatch(data)[1], &g.frame) //nolint:errcheck // it is a number
		}
		all = append(all, g)
	}
	return all
}

// requireAligned checks that the last segments of two renditions are the same.
func (s *studio) requireAligned(n int, a, b string) {
	s.t.Helper()
	ours, theirs := s.segments(a), s.segments(b)
	if len(ours) <= n || slices.ContainsFunc(ours[len(ours)-n-1:len(ours)-1], func(g segment) bool {
		return g.frame < 0 || !slices.Contains(theirs, g)
	}) {
		s.t.Errorf("%s has the segments %v, and %s has %v", a, ours, b, theirs)
	}
}

func (s *studio) requireCount(text, part string, want int) {
	s.t.Helper()
	if n := strings.Count(text, part); n != want {
		s.t.Errorf("%d times %q, want %d, in\n%s", n, part, want, text)
	}
}

// Outputs of one encoder differ in their timestamps and their latency, but their segments are the same.
func TestOutputsOfOneEncoder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50, latency: 7, base: 1 << 31})
		s.play(15 * time.Second)
		s.requireAligned(5, "video-1", "video-2")
		s.requireCount(s.index(), `AUDIO="flac"`, 2)
		s.requireCount(s.get("weir_low_video-2.m3u8"), "RENDITION-REPORT", 2)
		s.requireCount(s.index(), "weir_low_", 3)
		s.requireCount(s.manifest(), "<Period", 1)
		s.requireCount(s.manifest(), `segmentAlignment="true"`, 2)
		s.requireCount(s.manifest(), "<Representation", 3)
		s.requireCount(s.manifest(), `suggestedPresentationDelay="PT7S"`, 1)
		s.requireCount(s.manifest(), "adaptation-set-switching", 0)
	})
}

// Equal audio shows that a late output has the clock of the other. Silence does not.
func TestOutputWithLookahead(t *testing.T) {
	for _, late := range []encoder{{latency: 25, hasSpeech: true}, {latency: 48, hasSpeech: true}, {latency: 25}} {
		synctest.Test(t, func(t *testing.T) {
			late.gop, late.hasAudio = 50, true
			s := newStudio(t, false, &encoder{gop: 50, hasAudio: true, hasSpeech: late.hasSpeech}, &late)
			s.play(10 * time.Second)
			if status := s.packager.Status()[1]; status.SharesClock != late.hasSpeech {
				t.Errorf("with a latency of %d frames: %+v", late.latency, status)
			}
			if late.hasSpeech {
				s.requireAligned(3, "video-2", "video-1")
			}
		})
	}
}

// The subtitles of one rendition serve all, and are in step with them.
func TestSharedSubtitles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, base: 999, hasAudio: true, hasCues: true},
			&encoder{gop: 50, latency: 7, base: 1 << 31})
		s.play(15 * time.Second)
		s.requireCount(s.index(), "TYPE=SUBTITLES", 1)
		s.requireCount(s.index(), `SUBTITLES="`, 2)
		s.requireCount(s.manifest(), `codecs="wvtt"`, 1)

		name := regexp.MustCompile(`TYPE=SUBTITLES.*URI="weir_low_(.*)\.m3u8"`).FindStringSubmatch(s.index())[1]
		var cues string
		entries := segmentEntry.FindAllStringSubmatch(s.playlist(name), -1)
		for _, entry := range entries[:len(entries)-1] { // the last one may wait for late cues
			cues += s.get(entry[3])
		}
		video := s.segments("video-2")
		g := video[len(video)-3]
		start := time.Time{}.Add(rtp.Duration(int64(g.dts), 90000))
		const layout = "15:04:05.000"
		want := fmt.Sprintf("%s --> %s\ncue %d.", start.Format(layout), start.Add(time.Second).Format(layout), g.frame)
		if !strings.Contains(cues, want) {
			t.Errorf("no %q in\n%s", want, cues)
		}
	})
}

// All playlists hold back three of the longest parts, which are those of the subtitles.
func TestPartHoldBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true, hasCues: true}, &encoder{gop: 50})
		s.play(8 * time.Second)
		var all string
		for _, name := range regexp.MustCompile(`weir_low.*m3u8`).FindAllString(s.index(), -1) {
			all += s.get(name)
		}
		s.requireCount(all, "PART-TARGET=0.429\n", 1)
		s.requireCount(all, "PART-HOLD-BACK=1.287\n", 4)
	})
}

// A rendition has the bit rate that its source declares, unless another declares the same.
func TestDeclaredBitRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, kbps: 900},
			&encoder{gop: 50, kbps: 500}, &encoder{gop: 50, kbps: 500})
		s.play(5 * time.Second)
		s.requireCount(s.index(), "BANDWIDTH=900000,", 1)
		s.requireCount(s.index(), "BANDWIDTH=500000,", 0)
	})
}

// A rendition whose measured bit rate overtakes that of another one stays below it in the MPD.
func TestBandwidthsKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		low := &encoder{gop: 50}
		s := newStudio(t, false, &encoder{gop: 50, padding: 20}, low)
		s.play(5 * time.Second)
		low.padding = 60
		s.play(5 * time.Second)
		if first, second := s.bandwidths(); first <= second || second < 60*8*25 {
			t.Errorf("the bandwidths are %d and %d", first, second)
		}
	})
}

// The better rendition may begin with a still scene. The other one keeps its own bandwidth when that ends.
func TestStillSceneDoesNotFixTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		best := &encoder{gop: 50}
		s := newStudio(t, false, best, &encoder{gop: 50, padding: 40, isHalfRate: true})
		s.play(5 * time.Second)
		best.padding = 85
		s.play(5 * time.Second)
		if first, second := s.bandwidths(); first < 2*second {
			t.Errorf("the bandwidths are %d and %d", first, second)
		}
	})
}

// bandwidths returns those of the first two tracks in the MPD.
func (s *studio) bandwidths() (first, second int) {
	all := regexp.MustCompile(`bandwidth="(\d+)"`).FindAllStringSubmatch(s.manifest(), -1)
	fmt.Sscan(all[0][1]+" "+all[1][1], &first, &second) // both are numbers
	return first, second
}

// Variants of a playlist are matched by their timestamps, however far apart they arrive.
func TestVariantsWithOneClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, true, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50, latency: 40})
		s.play(15 * time.Second)
		s.requireAligned(4, "video-2", "video-1")
	})
}

// Tracks of one feed have the same timestamps even if the flow has moved one by a few milliseconds.
func TestVariantThatIsSlightlyOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, true, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50, base: 8 * 90})
		s.play(15 * time.Second)
		s.requireAligned(4, "video-2", "video-1")
	})
}

// Renditions declare the same frame rate in spite of a slightly wrong clock, or of a start with compressed timestamps.
func TestFrameRatesAreEqual(t *testing.T) {
	for _, timestamp := range []func(int) int{
		func(n int) int { return n * 3590 },
		func(n int) int { return min(n, 45)*9 + max(n-45, 0)*3600 },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newStudio(t, false, &encoder{gop: 50}, &encoder{gop: 50, timestamp: timestamp})
			s.play(10 * time.Second)
			s.requireCount(s.index(), "FRAME-RATE=25.000", 2)
		})
	}
}

// A camera's streams have unrelated GOPs. They share the timeline to the tick, and the longer target duration.
func TestUnrelatedGOPs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true},
			&encoder{gop: 75, phase: 9, base: 777, delay: 13 * time.Millisecond})
		s.play(20 * time.Second)
		main, sub := s.segments("video-1")[1], s.segments("video-2")[1]
		if off := int(sub.dts-main.dts) - 3600*(sub.frame-main.frame); off != 0 {
			t.Errorf("the sub stream is %d ticks off", off)
		}
		for _, member := range []string{"video-1", "video-2", hls.AudioMember} {
			s.requireCount(s.playlist(member), "TARGETDURATION:3\n", 1)
		}
		s.requireCount(s.index(), "weir_plain_", 3)
		s.requireCount(s.manifest(), "<AdaptationSet", 3)
		if status := s.packager.Status(); !status[0].IsAligned || status[1].IsAligned || status[1].GOP != 3*time.Second {
			t.Errorf("the status is %+v", status)
		}
	})
}

// Only aligned renditions share an AdaptationSet, in every version of the MPD.
func TestAdaptationSetsFollowAlignment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50}, &encoder{gop: 75, padding: 100}, &encoder{gop: 50, latency: 3})
		s.play(10 * time.Second)
		for range 15 {
			s.play(time.Second)
			mpd := s.manifest()
			s.requireCount(mpd, "<AdaptationSet", 2)
			s.requireCount(mpd, "adaptation-set-switching", 2)
		}
	})
}

// A GOP a little shorter than the usual segment is a segment of its own.
func TestTargetFitsOneGOP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50}, &encoder{gop: 40})
		s.play(20 * time.Second)
		sub := s.playlist("video-2")
		s.requireCount(sub, "TARGETDURATION:2\n", 1)
		s.requireCount(sub, "#EXTINF:1.60000", strings.Count(sub, "#EXTINF"))
	})
}

// The others continue while the first rendition is down, with its audio replaced, and it returns in step with them.
func TestFirstRenditionFails(t *testing.T) {
	for _, secondHasAudio := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			first := &encoder{gop: 50, hasAudio: true}
			s := newStudio(t, false, first, &encoder{gop: 50, latency: 3, base: 999, hasAudio: secondHasAudio})
			s.play(8 * time.Second)
			first.isDown = true
			s.play(1600 * time.Millisecond)
			if low := s.get("weir_low_video-1.m3u8"); !strings.Contains(low, "GAP=YES") {
				t.Errorf("players are not told of the failure:\n%s", low)
			}
			s.requireCount(s.index(), "STREAM-INF", 1)
			s.play(5 * time.Second)
			first.reconnect()
			s.play(7 * time.Second)
			s.requireCount(s.manifest(), "<Period", 2) // without it, and with it again
			s.play(4 * time.Second)
			s.requireAligned(3, "video-1", "video-2")
			s.requireCount(s.index(), "STREAM-INF", 2)
			s.requireCount(s.playlist("video-2")+s.playlist(hls.AudioMember), "GAP", 0)
			s.requireCount(s.playlist("video-1")+s.playlist(hls.AudioMember), "DISCONTINUITY-SEQUENCE:0\n", 2)
		})
	}
}

// The Period after a failure starts at a keyframe of the rendition that is left, or DASH players would have a hole.
func TestPeriodAfterFailureStartsWithKeyframe(t *testing.T) {
	firstSegment := regexp.MustCompile(`(?s)"video-2".*?presentationTimeOffset="(\d+)".*?<S t="(\d+)"`)
	for _, gop := range []int{50, 40} {
		for _, lifetime := range []time.Duration{8000, 8600, 9000, 9400} {
			synctest.Test(t, func(t *testing.T) {
				first := &encoder{gop: 50, hasAudio: true}
				s := newStudio(t, false, first, &encoder{gop: gop, latency: 3, base: 999, hasAudio: true})
				s.play(lifetime * time.Millisecond)
				first.isDown = true
				s.play(5 * time.Second)
				mpd := s.manifest()
				s.requireCount(mpd, "<Period", 2)
				last := mpd[strings.LastIndex(mpd, "<Period"):]
				s.requireCount(last, "video-1", 0)
				var start, keyframe int64
				_, err := fmt.Sscan(strings.Join(firstSegment.FindStringSubmatch(last)[1:], " "), &start, &keyframe)
				if err != nil || keyframe < start || keyframe > start+90 {
					t.Errorf("the Period starts at %d, and its video at %d:\n%s", start, keyframe, mpd)
				}
			})
		}
	}
}

// If the encoder restarts, all renditions have one discontinuity, and no gap.
func TestOutageOfAllRenditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50, latency: 5, base: 999})
		s.play(8 * time.Second)
		s.encoders[0].isDown, s.encoders[1].isDown = true, true
		s.play(6 * time.Second)
		s.tick += 13
		s.encoders[0].reconnect()
		s.encoders[1].reconnect()
		s.play(10 * time.Second)
		s.requireAligned(2, "video-1", "video-2")
		for _, member := range []string{"video-1", "video-2", hls.AudioMember} {
			s.requireCount(s.playlist(member), "#EXT-X-DISCONTINUITY\n", 1)
			s.requireCount(s.playlist(member), "GAP", 0)
		}
	})
}

// An encoder's audio lags behind its video. hls.js can stay stalled at the hole that this leaves before an outage.
func TestAudioEndsWithTheVideo(t *testing.T) {
	for _, c := range []struct {
		name    string
		isLost  bool
		lacking time.Duration
	}{
		{"the source is lost", true, 0},
		{"the source pauses, and its audio is yet to come", false, 7 * frameInterval},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStudio(t, false, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50})
				s.play(8 * time.Second)
				s.encoders[0].isMute = true
				s.play(7 * frameInterval)
				if c.isLost {
					s.encoders[0].feed.MarkAway()
				}
				s.mu.Lock()
				defer s.mu.Unlock()
				s.packager.Pause()
				lacking := s.hls.Member("video-1", 0).End() - s.hls.Member(hls.AudioMember, 0).End()
				if (lacking - c.lacking).Abs() > frameInterval {
					t.Errorf("the audio ends %v before the video, want %v", lacking, c.lacking)
				}
			})
		})
	}
}

// A multitrack encoder that restarts soon repeats timestamps that the ladder has had.
func TestOneClockRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, true, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50})
		s.play(13 * time.Second)
		for _, e := range s.encoders {
			e.isDown = true
		}
		s.play(2 * time.Second)
		restart := s.tick
		for _, e := range s.encoders {
			e.reconnect()
			e.base = -uint32(restart * 3600)
		}
		s.play(12 * time.Second)
		s.requireAligned(3, "video-1", "video-2")
		if all := s.segments("video-1"); all[len(all)-1].frame < restart+200 {
			t.Errorf("the encoder restarted at frame %d, and the segments are %v", restart, all)
		}
	})
}

// A backup encoder has other timestamps and another latency. Its rendition gets back in step, without a gap.
func TestBackupWithAnotherLatency(t *testing.T) {
	for _, latency := range []int{2, 8} {
		synctest.Test(t, func(t *testing.T) {
			first := &encoder{gop: 50, latency: 5, hasAudio: true}
			s := newStudio(t, false, first, &encoder{gop: 50, latency: 5, base: 999})
			s.play(9 * time.Second)
			first.latency = latency
			first.reconnect()
			for range 4 {
				s.play(8 * time.Second)
				s.requireCount(s.playlist("video-1")+s.playlist("video-2"), "GAP", 0)
			}
			s.requireAligned(3, "video-1", "video-2")
		})
	}
}

// The feeds of one encoder fail over to the same backup, and bridge the switch differently. Whichever is then ahead,
// they get back in step without the loss of a GOP.
func TestSiblingsBridgeSwitchDifferently(t *testing.T) {
	for _, hasOneClock := range []bool{false, true} {
		for ahead := range 3 {
			synctest.Test(t, func(t *testing.T) {
				s := newStudio(t, hasOneClock, &encoder{gop: 50, hasAudio: true, hasSpeech: true},
					&encoder{gop: 50, hasAudio: true, hasSpeech: true}, &encoder{gop: 50, hasAudio: true, hasSpeech: true})
				s.play(9 * time.Second)
				s.encoders[ahead].delay = 2 * frameInterval
				for _, e := range s.encoders {
					e.reconnect()
				}
				s.play(10 * time.Second)
				s.requireCount(s.playlist("video-1")+s.playlist("video-2")+s.playlist("video-3"), "GAP", 0)
				s.requireCount(s.manifest(), "<Period", 1)
				s.requireAligned(2, "video-1", "video-2")
				s.requireAligned(2, "video-1", "video-3")
			})
		}
	}
}

// A short GOP before a switch makes a segment that is as long as it may be. A correction that does not fit into it is
// still no failure of its rendition.
func TestCorrectionAfterLongestSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ahead, behind := &encoder{gop: 50}, &encoder{gop: 50}
		s := newStudio(t, true, behind, ahead)
		s.play(7*time.Second + frameInterval)
		ahead.phase, behind.phase = 11, 11
		s.play(10 * frameInterval)
		ahead.delay = 3 * frameInterval
		ahead.reconnect()
		behind.reconnect()
		s.play(8 * time.Second)
		s.requireCount(s.playlist("video-1")+s.playlist("video-2"), "GAP", 0)
		s.requireCount(s.manifest(), "<Period", 1)
		s.requireAligned(2, "video-1", "video-2")
	})
}

// Both outputs fail over, but only one has a gap. It returns at a keyframe at which the other was still realigning.
func TestRenditionReturnsWhileOtherRealigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := &encoder{gop: 50}, &encoder{gop: 50, latency: 3}
		s := newStudio(t, false, first, second)
		s.play(7 * time.Second)
		second.isDown = true
		s.play(2 * time.Second)
		first.reconnect()
		second.reconnect()
		s.play(16 * time.Second)
		s.requireAligned(3, "video-1", "video-2")
		s.requireCount(s.index(), "weir_low_", 2)
	})
}

// An output that reconnects may first send what it has queued, so that its feed overestimates the gap.
func TestSiblingReturnsWithBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := &encoder{gop: 50, hasAudio: true, hasSpeech: true}
		s := newStudio(t, false, first, &encoder{gop: 50, hasAudio: true, hasSpeech: true})
		s.play(8 * time.Second)
		first.isDown, first.hasSpeech = true, false
		s.play(9600 * time.Millisecond)
		first.reconnect()
		for tick := s.tick - s.tick%first.gop; tick < s.tick; tick++ {
			first.send(tick)
		}
		s.play(12 * time.Second)
		s.requireAligned(3, "video-1", "video-2")
	})
}

// Without a sibling, a short backlog shifts the feed's dates too little to be taken for another clock.
func TestLateRenditionReturnsWithBacklog(t *testing.T) {
	for _, backlog := range []int{0, 4, 7, 9, 15} {
		synctest.Test(t, func(t *testing.T) {
			late := &encoder{gop: 50, latency: 5}
			s := newStudio(t, false, &encoder{gop: 50}, late)
			s.play(8 * time.Second)
			late.isDown = true
			s.play(3*time.Second + time.Duration(late.latency+backlog)*frameInterval)
			late.reconnect()
			for tick := s.tick - backlog; tick < s.tick; tick++ {
				late.send(tick)
			}
			s.play(16 * time.Second)
			s.requireAligned(3, "video-1", "video-2")
			s.requireCount(s.index(), "weir_low_", 2)
		})
	}
}

// The dates of a feed that has reconnected are off, but its keyframes arrive with those of the other.
func TestKeyframesThatArriveTogetherAreAligned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		second := &encoder{gop: 50, latency: 1}
		s := newStudio(t, false, &encoder{gop: 50}, second)
		s.stop()
		second.isDown = true
		s.play(3400 * time.Millisecond)
		second.reconnect()
		second.delay = 30 * time.Millisecond
		for tick := s.tick - 9; tick < s.tick; tick++ {
			second.send(tick)
		}
		second.delay = 0
		s.play(20 * time.Second)
		s.start(hls.NewLadder(hls.Options{}), 0)
		s.play(12 * time.Second)
		s.requireAligned(3, "video-1", "video-2")
	})
}

// The next keyframe of the others cannot be predicted if GOPs vary, as they do when a file is looped.
func TestEarlyRenditionReturnsWithIrregularGOPs(t *testing.T) {
	for _, outage := range []time.Duration{4 * time.Second, 6 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			timestamp := func(n int) int { return n*3600 + n/100*1800 }
			first := &encoder{gop: 50, timestamp: timestamp}
			s := newStudio(t, false, first, &encoder{gop: 50, latency: 3, timestamp: timestamp})
			s.play(8 * time.Second)
			first.isDown = true
			s.play(outage)
			first.reconnect()
			s.play(12 * time.Second)
			s.requireAligned(3, "video-1", "video-2")
			s.requireCount(s.index(), "weir_low_", 2)
		})
	}
}

// If the first rendition loses only its audio, another one supplies it.
func TestFirstRenditionFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50, base: 999, hasAudio: true})
		lastSize := func() int {
			all := segmentEntry.FindAllStringSubmatch(s.playlist(hls.AudioMember), -1)
			return len(s.get(all[len(all)-1][3]))
		}
		s.play(8 * time.Second)
		sound := lastSize()
		for i := range 3 {
			s.encoders[0].isMute, s.encoders[1].isMute = i%2 == 0, i%2 == 1
			s.play(6 * time.Second)
			if size := lastSize(); size < sound/2 {
				t.Errorf("step %d: the audio segment has %d bytes instead of %d", i, size, sound)
			}
		}
	})
}

// The variants of ts.m3u8 have the audio of their own time, although long GOPs make their window longer than its own.
func TestJoinedRenditionHasAllAudio(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 133, phase: 11})
		s.play(time.Minute)
		entries := segmentEntry.FindAllStringSubmatch(s.playlist("video-2_with-original"), -1)
		if len(entries) != len(s.segments("video-2")) {
			t.Fatalf("%d segments have audio", len(entries))
		}
		var end uint64
		for _, entry := range entries[:len(entries)-1] { // the last one may wait for its audio
			file, err := mp4.DecodeFile(strings.NewReader(s.get(entry[3])))
			proxytest.Must(t, err)
			fragments := file.Segments[0].Fragments
			for _, f := range fragments[1:] {
				audio := f.Moof.Traf
				if start := audio.Tfdt.BaseMediaDecodeTime(); end > 0 && start != end {
					t.Errorf("the audio of %s goes on at %d, after %d", entry[3], start, end)
				}
				end = audio.Tfdt.BaseMediaDecodeTime() + audio.Trun.Duration(0)
			}
			video := fragments[0].Moof.Traf
			videoEnd := rtp.Duration(int64(video.Tfdt.BaseMediaDecodeTime()+video.Trun.Duration(0)), 90000)
			if off := rtp.Duration(int64(end), 8000) - videoEnd; off.Abs() > frameInterval {
				t.Errorf("the audio of %s ends %v after its video", entry[3], off)
			}
		}
	})
}

// Members can be replaced any number of times while the ladder plays.
func TestReplacedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var encoders []*encoder
		for range live.MaxRenditions + 1 {
			encoders = append(encoders, &encoder{gop: 50})
		}
		s := newStudio(t, false, encoders...)
		s.play(4 * time.Second)
		all := encoders[0].feed.Ladder().Renditions
		encoders[0].feed.SetLadder(&live.Ladder{Renditions: []live.Rendition{all[0], all[len(all)-1]}})
		s.play(10 * time.Second)
		s.requireCount(s.index(), "STREAM-INF", 2)
		s.requireAligned(2, "video-2", "video-1")
	})
}

// A pause that the video takes for a slow frame, as before the switch from a frozen encoder, is no gap in the audio.
func TestShortPauseStartsNoPeriod(t *testing.T) {
	for extra := range time.Duration(5) {
		synctest.Test(t, func(t *testing.T) {
			encoders := []*encoder{{gop: 1, hasAudio: true}, {gop: 1}}
			s := newStudio(t, false, encoders...)
			s.play(6*time.Second + extra*10*frameInterval)
			encoders[0].isDown, encoders[1].isDown = true, true
			s.play(1120 * time.Millisecond)
			encoders[0].isDown, encoders[1].isDown = false, false
			s.play(6 * time.Second)
			s.requireCount(s.playlist(hls.AudioMember), "GAP", 0)
			s.requireCount(s.manifest(), "<Period", 1)
		})
	}
}

// A rendition that ends before the others does not fill the difference with media that it has had.
func TestHandoverRepeatsNothingBeforeItsDiscontinuity(t *testing.T) {
	for extra := range time.Duration(5) {
		synctest.Test(t, func(t *testing.T) {
			s := newStudio(t, false, &encoder{gop: 10, hasAudio: true}, &encoder{gop: 10, latency: 9, base: 999})
			s.play(6*time.Second + extra*2*frameInterval)
			s.stop()
			var wire bytes.Buffer
			_, err := s.hls.Seal().WriteTo(&wire)
			proxytest.Must(t, err)
			otherFrames := frameName.ReplaceAll(wire.Bytes(), []byte("frame $1,")) // there is no seam
			sealed, err := hls.Read(bytes.NewReader(otherFrames), hls.Options{})
			proxytest.Must(t, err)
			want := map[string]int{}
			for _, m := range s.hls.Members() {
				low := s.get("weir_low_" + m.Name() + ".m3u8")
				want[m.Name()] = strings.Count(low, "#EXTINF")
				if strings.LastIndex(low, "#EXT-X-PART:") > strings.LastIndex(low, "#EXTINF") { // the successor completes it
					want[m.Name()]++
				}
			}
			s.start(sealed.Ladder().Resume(hls.Options{Window: time.Minute}))
			s.play(3 * time.Second)
			for member, n := range want {
				before, _, _ := strings.Cut(s.playlist(member), "#EXT-X-DISCONTINUITY\n")
				s.requireCount(before, "#EXTINF", n)
			}
		})
	}
}

// Another process continues all playlists without a discontinuity.
func TestHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50, latency: 5, base: 999})
		s.play(8 * time.Second)
		before := s.segments("video-2")
		s.stop()
		var wire bytes.Buffer
		_, err := s.hls.Seal().WriteTo(&wire)
		proxytest.Must(t, err)
		sealed, err := hls.Read(&wire, hls.Options{})
		proxytest.Must(t, err)
		s.start(sealed.Ladder().Resume(hls.Options{}))
		s.play(8 * time.Second)
		if after := s.segments("video-2"); !slices.Contains(after, before[len(before)-1]) {
			t.Errorf("the segments were %v, and are %v", before, after)
		}
		s.requireAligned(2, "video-1", "video-2")
		for _, member := range []string{"video-1", "video-2", hls.AudioMember} {
			s.requireCount(s.playlist(member), "#EXT-X-DISCONTINUITY\n", 0)
			s.requireCount(s.playlist(member), "GAP", 0)
		}
	})
}

// The feeds have bridged a switch of the encoder differently, so their only GOP since then has different lengths.
func TestHandoverAfterASwitchKeepsTheAlignment(t *testing.T) {
	for gop, want := range map[int]bool{50: true, 35: false} {
		synctest.Test(t, func(t *testing.T) {
			first, second := &encoder{gop: 50, hasAudio: true}, &encoder{gop: gop, base: 999}
			s := newStudio(t, false, first, second)
			s.play(7400 * time.Millisecond)
			second.timestamp = func(frame int) int { return frame*3600 + 2700 }
			s.play(2200 * time.Millisecond)
			s.handOver()
			s.play(8 * time.Second)
			if s.hls.IsAligned() != want {
				t.Errorf("with GOPs of 50 and %d frames, the ladder is aligned: %t", gop, !want)
			}
			s.requireCount(s.playlist("video-1")+s.playlist("video-2"), "#EXT-X-DISCONTINUITY\n", 0)
		})
	}
}

// A successor may start with one keyframe of each rendition, and those of unaligned renditions may coincide.
// GOPs of which one is a multiple of the other are left out: they count as aligned only if the shorter starts first.
func TestHandoverKeepsTheGOPsAndTheAlignment(t *testing.T) {
	for _, c := range []struct{ first, second, phase int }{
		{50, 50, 0}, {100, 100, 0}, {50, 75, 0}, {75, 50, 0}, {50, 50, 25},
	} {
		for after := time.Duration(0); after < 12*time.Second; after += 700 * time.Millisecond {
			t.Run(fmt.Sprint(c, after), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					first, second := &encoder{gop: c.first, hasAudio: true}, &encoder{gop: c.second, phase: c.phase}
					newStudio(t, false, first, second).requireSameAfterHandover(after)
				})
			})
		}
	}
}

func (s *studio) requireSameAfterHandover(after time.Duration) {
	for !s.hls.IsOpen() {
		s.play(frameInterval)
	}
	s.play(after)
	before, wasAligned := s.packager.Status(), s.hls.IsAligned()
	s.handOverToNewFeeds()
	s.play(8 * time.Second)
	now := s.packager.Status()
	if s.hls.IsAligned() != wasAligned || now[0].GOP != before[0].GOP || now[1].GOP != before[1].GOP {
		s.t.Errorf("the status was %+v, and is %+v", before, now)
	}
}

// handOverToNewFeeds hands the ladder to a process whose feeds start with their cached GOPs.
func (s *studio) handOverToNewFeeds() {
	openFeeds(s.t, false, s.encoders)
	s.t.Cleanup(s.stop) // before the new feeds end
	for _, e := range s.encoders {
		for tick := s.tick - 1 - (s.tick-1-e.phase)%e.gop; tick < s.tick; tick++ {
			e.send(tick)
		}
	}
	s.handOver()
}

func TestHandoverKnowsAGOPThatExceedsTheTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50})
		s.play(6 * time.Second)
		s.encoders[1].gop = 100
		s.play(14 * time.Second)
		s.handOverToNewFeeds()
		s.play(8 * time.Second)
		if gop := s.packager.Status()[1].GOP; gop != 4*time.Second {
			t.Errorf("the GOP is %v, want 4s", gop)
		}
	})
}

func TestReplacementRepeatsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 25, hasAudio: true}, &encoder{gop: 25})
		s.stop()
		s.cutoff = time.Now()
		published := s.tick
		s.start(hls.NewLadder(hls.Options{}), 0)
		s.play(8 * time.Second)
		for _, member := range []string{"video-1", "video-2"} {
			if first := s.segments(member)[0].frame; first < published {
				t.Errorf("%s starts at frame %d, want %d or later", member, first, published)
			}
		}
		date, err := time.Parse(time.RFC3339, segmentEntry.FindStringSubmatch(s.playlist(hls.AudioMember))[1])
		proxytest.Must(t, err)
		if early := s.cutoff.Sub(date); early > frameInterval {
			t.Errorf("the audio repeats %v", early)
		}
	})
}

// The feeds reconnect after the packager's failure, and catch up in a burst. Their next keyframe is most of a GOP away.
func TestStandInStartsWithTheOpenSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50})
		s.stop()
		s.play(time.Second)
		open := s.tick
		s.cutoff, s.isStandIn = time.Now().Add(-200*time.Millisecond), true
		s.play(400 * time.Millisecond)
		for _, e := range s.encoders {
			e.feed.Flow.SourceLost()
			for tick := s.tick; tick < s.tick+10; tick++ {
				e.send(tick)
			}
		}
		s.tick += 10
		s.start(hls.NewLadder(hls.Options{HasPlayers: true}), 0)
		s.play(8 * time.Second)
		for _, member := range []string{"video-1", "video-2"} {
			if first := s.segments(member)[0].frame; first != open {
				t.Errorf("%s starts at frame %d, want %d", member, first, open)
			}
		}
	})
}

// The history of the lost source expires before another rendition has had two keyframes.
func TestStandInWaitsForNoOtherRendition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		received, opened := &encoder{gop: 50}, &encoder{gop: 50, isDown: true}
		s := newStudio(t, false, received, opened)
		s.stop()
		s.play(time.Second)
		open := s.tick
		s.cutoff, s.isStandIn = time.Now().Add(-200*time.Millisecond), true
		s.play(400 * time.Millisecond)
		received.feed.Flow.SourceLost()
		opened.reconnect()
		terms := hls.PlaylistContinuity{Part: 200 * time.Millisecond, Segment: 2}
		s.start(hls.NewLadder(hls.Options{HasPlayers: true, Terms: terms}), 0)
		s.play(10 * time.Second)
		if first := s.segments("video-1")[0].frame; first != open {
			t.Errorf("the first frame is %d, want %d", first, open)
		}
		s.requireAligned(2, "video-1", "video-2")
	})
}

// The audio starts in the history of a rendition that has failed with the packager, long before the other's video.
func TestStandInRepeatsNoNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed, opened := &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50, hasAudio: true, isDown: true}
		s := newStudio(t, false, failed, opened)
		s.stop()
		s.play(time.Second)
		s.cutoff, s.isStandIn = time.Now().Add(-200*time.Millisecond), true
		s.play(time.Second)
		failed.feed.Flow.SourceLost()
		failed.isDown = true
		opened.reconnect()
		terms := hls.PlaylistContinuity{Part: 200 * time.Millisecond, Segment: 2, Number: 100}
		s.start(hls.NewLadder(hls.Options{HasPlayers: true, Terms: terms}), 0)
		s.play(10 * time.Second)
		for _, name := range []string{hls.AudioMember, "video-2"} {
			all, _, err := s.hls.Member(name, 0).Segments(t.Context())
			proxytest.Must(t, err)
			if all[0].Number < terms.Number {
				t.Errorf("%s starts with number %d, of which players have had another segment", name, all[0].Number)
			}
		}
	})
}

func TestStandInContinuesTheNumbersOfEachPlaylist(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50})
		s.stop()
		s.play(3 * time.Second)
		s.cutoff, s.isStandIn = time.Now().Add(-1200*time.Millisecond), true
		want := map[string]int64{"video-1": 90, "video-2": 90, hls.AudioMember: 100}
		terms := hls.PlaylistContinuity{Part: 200 * time.Millisecond, Segment: 2, Number: 100}
		s.start(hls.NewLadder(hls.Options{HasPlayers: true, Terms: terms, MemberNumbers: want}), 0)
		s.play(6 * time.Second)
		for name, number := range want {
			s.requireCount(s.playlist(name), fmt.Sprint("#EXT-X-MEDIA-SEQUENCE:", number, "\n"), 1)
		}
	})
}

func TestOpenSegmentShowsAGOPThatIsCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStudio(t, false, &encoder{gop: 50}, &encoder{gop: 100})
		s.stop()
		terms := hls.PlaylistContinuity{Part: 200 * time.Millisecond, Segment: 2}
		s.start(hls.NewLadder(hls.Options{Terms: terms}), 0)
		s.play(20 * time.Second)
		for name, gop := range map[string]time.Duration{"video-1": 2 * time.Second, "video-2": 4 * time.Second} {
			open := s.hls.Member(name, 0).OpenSegment()
			if open.GOP.Round(frameInterval) != gop || open.MayEndInGOP != (name == "video-2") {
				t.Errorf("%s has %+v", name, open)
			}
		}
	})
}

func TestSuccessorWithoutFramesCompletesTheOpenSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := &encoder{gop: 50, hasAudio: true}, &encoder{gop: 50}
		s := newStudio(t, false, first, second)
		s.play(7 * time.Second)
		listed := len(s.segments("video-2"))
		for _, e := range s.encoders {
			e.feed.Flow.SourceLost()
			e.isDown = true
		}
		s.handOver()
		s.play(3 * time.Second)
		s.Flush(nil)
		s.requireCount(s.playlist("video-2"), "#EXTINF", listed+1)
	})
}

func TestReplacementAlignsFeedsWithDifferentTimelines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := &encoder{gop: 25, isDown: true}
		s := newStudio(t, false, &encoder{gop: 25, hasAudio: true}, late)
		s.stop()
		late.reconnect()
		s.play(5 * time.Second)
		s.cutoff = time.Now()
		s.start(hls.NewLadder(hls.Options{}), 0)
		s.play(12 * time.Second)
		s.requireAligned(3, "video-1", "video-2")
	})
}

// With several keyframes in a segment, the corrections add up to more than one overlap may be.
func TestShortGOPsGetBackInStepWithoutLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := &encoder{gop: 25, latency: 2, hasAudio: true}
		s := newStudio(t, false, first, &encoder{gop: 25, latency: 2, base: 999})
		s.play(9 * time.Second)
		first.latency = 8
		first.reconnect()
		s.play(10 * time.Second)
		var media string
		for _, entry := range segmentEntry.FindAllStringSubmatch(s.playlist("video-1"), -1) {
			media += s.get(entry[3])
		}
		for n := s.tick - 8*25; n < s.tick-3*25; n++ {
			if !strings.Contains(media, fmt.Sprintf("frame %d.", n)) {
				t.Fatalf("frame %d of %d is missing", n, s.tick)
			}
		}
		s.play(20 * time.Second)
		s.requireAligned(3, "video-1", "video-2")
	})
}
