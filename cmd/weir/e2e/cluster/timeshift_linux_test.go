//go:build e2e

package cluster

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var testsPast = flag.Bool("past", false, "run the time-shift tests, which need an idle machine")

// recordedStreams has the file that each stream is made from. With MPEG-2 video, MPEG-TS is stored as it arrives.
var recordedStreams = map[string]string{
	"rtsp": "hi.ts", "rtsp-udp": "hi.ts", "rtmp": "hi.ts", "ts": "hi.ts", "raw": "mpeg2.ts",
	"radio": "hi.ts", "abr": "hi.ts", "abr?height=48": "lo.ts",
}

// A studio is an origin whose frames all differ, so that a recording shows which ones it has.
type studio struct {
	dir, host string
	frames    map[string]map[string]int // by file and stream specifier: the number of each checksum
}

func newStudio(t *testing.T) *studio {
	if !*testsPast {
		t.Skip("needs -past and an idle machine")
	}
	s := &studio{dir: t.TempDir(), host: proxytest.Host(), frames: map[string]map[string]int{}}
	const h264 = "-t 80 -c:v libx264 -preset veryfast -pix_fmt yuv420p -g 50 -sc_threshold 0 -bf 2 -aac_coder fast"
	harness.RunFFmpeg(t, s.dir, strings.Fields("-f lavfi -i testsrc=s=96x72:r=25 -f lavfi -i anoisesrc=r=24000 "+
		h264+" -c:a aac hi.ts "+h264+" -s 64x48 -c:a aac lo.ts -t 80 -c:v mpeg2video -q:v 2 -g 12 -c:a mp2 mpeg2.ts")...)
	for _, name := range []string{"hi.ts", "lo.ts", "mpeg2.ts"} {
		for kind, frames := range framesOf(t, filepath.Join(s.dir, name)) {
			s.frames[name+kind] = map[string]int{}
			for i, f := range frames {
				s.frames[name+kind][f.sum] = i
			}
		}
	}
	harness.RunNode(t, zap.NewNop(), "-rtsp", s.host+harness.RTSPPort, "-http", s.host+harness.HTTPPort,
		"-admin", s.host+":0", "-rtmp", s.host+harness.RTMPPort, "-splitter.udp", s.host+":18000",
		"-passthrough.udp=", "-splitter.start=burst", "-publish=/", "-drain.delay=0s", "-admission.shed-cpu=0",
		"-source", "/ts=udp://"+s.host+":15004#always", "-source", "/raw=udp://"+s.host+":15006#always")
	s.send(t, "-i hi.ts -i lo.ts -i mpeg2.ts -map 0 -c copy -f flv rtmp://H:11935/hi -map 1 -c copy -f flv "+
		"rtmp://H:11935/lo -map 0 -c copy -f mpegts udp://H:15004?pkt_size=1316 -map 2 -c copy -f mpegts "+
		"udp://H:15006?pkt_size=1316 -map 0:a -c copy -f flv rtmp://H:11935/radio", s.host)
	return s
}

// send runs ffmpeg in real time. H stands for the host.
func (s *studio) send(t *testing.T, args, host string) {
	args = strings.NewReplacer("-i ", "-re -i ", "//H", "//"+host).Replace(args)
	cmd := exec.Command("ffmpeg", strings.Fields("-nostdin -v error "+args)...)
	cmd.Dir = s.dir
	proxytest.Start(t, cmd)
}

// The stream indexes of framesOf.
const audioPackets, decodedVideo, videoPackets = "0", "1", "2"

type frame struct {
	dts int // in ticks of its stream
	sum string
}

// framesOf returns the frames of a file or URL, which must decode without an error.
func framesOf(t *testing.T, input string) map[string][]frame {
	var problems strings.Builder
	cmd := exec.Command("ffmpeg", strings.Fields("-nostdin -v error -analyzeduration 20M -i "+input+" -map 0:a:0 "+
		"-map 0:v:0? -map 0:v:0? -fps_mode passthrough -enc_time_base:1 1/90000 -c:0 copy -c:2 copy -f framemd5 -")...)
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil || problems.Len() > 0 {
		t.Errorf("%s: %v: %s", input, err, harness.Tail(problems.String()))
	}
	all := map[string][]frame{}
	for line := range strings.Lines(string(out)) {
		if fields := strings.Fields(strings.ReplaceAll(line, ",", " ")); line[0] != '#' {
			dts, err := strconv.Atoi(fields[1])
			proxytest.Must(t, err)
			all[fields[0]] = append(all[fields[0]], frame{dts, fields[5]})
		}
	}
	return all
}

// runs returns the first and the last number of each run of consecutive frames. Unknown frames are left out.
func runs(frames []frame, numbers map[string]int) (all [][2]int) {
	for _, f := range frames {
		n, isKnown := numbers[f.sum]
		if last := len(all) - 1; isKnown && last >= 0 && all[last][1] == n-1 {
			all[last][1] = n
		} else if isKnown {
			all = append(all, [2]int{n, n})
		}
	}
	return all
}

// repeatsDTS reports whether the DTS fails to increase. ffmpeg hides that by adding one tick.
func repeatsDTS(frames []frame) bool {
	return !slices.IsSortedFunc(frames, func(a, b frame) int { return a.dts - b.dts - 2 })
}

// A recordingEdge is a process that records the streams of a studio.
type recordingEdge struct {
	*proxytest.Process
	t      *testing.T
	studio *studio
	host   string
	args   []string
}

var alone = []string{"-cluster.listen=", "-cluster.key-file=", "-cluster.name="}

func (s *studio) startEdge(t *testing.T, more ...string) *recordingEdge {
	e := &recordingEdge{t: t, studio: s, host: proxytest.Host()}
	rtsp, web := "rtsp://"+s.host+harness.RTSPPort, "http://"+s.host+harness.HTTPPort
	key := filepath.Join(t.TempDir(), "key")
	proxytest.Must(t, os.WriteFile(key, []byte(strings.Repeat("A", 43)+"="), 0o600))
	e.args = append(strings.Fields(strings.ReplaceAll(fmt.Sprintf(`-rtsp H%s -http H%s -admin H%s -rtmp H:11935
		-cluster.listen H%s -cluster.name H -splitter.udp= -passthrough.udp= -admission.shed-cpu 0 -drain.delay 0s`,
		harness.RTSPPort, harness.HTTPPort, harness.AdminPort, harness.GossipPort), "H", e.host)),
		"-source", "/tv/rtsp="+rtsp+"/hi", "-source", "/tv/ts="+web+"/ts.ts", "-source", "/tv/raw="+web+"/raw.ts",
		"-source", "/tv/rtmp=rtmp://"+s.host+harness.RTMPPort+"/hi", "-source", "/tv/rtsp-udp="+rtsp+"/hi#transport=udp",
		"-source", "/tv/radio="+rtsp+"/radio", "-publish", "/tv/pushed",
		"-source", "/hi="+rtsp+"/hi", "-source", "/lo="+rtsp+"/lo", "-abr", "/tv/abr=/hi,/lo",
		"-timeshift", "/tv/=10m", "-timeshift.dir", t.TempDir(), "-cluster.key-file", key)
	e.args = append(e.args, more...)
	e.start()
	return e
}

func (e *recordingEdge) start() {
	// The processes of an upgrade would keep a pipe open.
	log := filepath.Join(e.t.TempDir(), "log")
	args := append([]string{"-c", `exec "$@" >"$0" 2>&1`, log, harness.Binary(e.t)}, e.args...)
	e.t.Cleanup(func() {
		if text, _ := os.ReadFile(log); e.t.Failed() {
			e.t.Logf("log of %s:\n%s", e.host, text)
		}
	})
	e.Process = proxytest.Start(e.t, exec.Command("sh", args...))
	proxytest.WaitFor(e.t, "the edge", func() bool {
		return e.HasExited() || harness.Connect(e.host+harness.HTTPPort) == nil
	})
}

func (e *recordingEdge) url(path string) string {
	return "http://" + e.host + harness.HTTPPort + "/tv/" + path
}

// ranges returns what is recorded of a stream, in Unix seconds.
func (e *recordingEdge) ranges(stream string) []struct{ Start, End float64 } {
	stream, _, _ = strings.Cut(stream, "?")
	var window struct {
		Ranges []struct{ Start, End float64 }
	}
	res, err := http.Get(e.url(stream + "/timeshift.json"))
	proxytest.Must(e.t, err)
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		proxytest.Must(e.t, json.NewDecoder(res.Body).Decode(&window))
	}
	return window.Ranges
}

// end returns the end of the last range, or 0.
func (e *recordingEdge) end(stream string) (end float64) {
	for _, r := range e.ranges(stream) {
		end = r.End
	}
	return end
}

func unixNow() float64 { return float64(time.Now().UnixMilli()) / 1000 }

// awaitRecording waits until the streams have been recorded up to the given seconds from now.
func (e *recordingEdge) awaitRecording(seconds float64, streams ...string) {
	until := unixNow() + seconds
	for _, stream := range slices.AppendSeq(streams, maps.Keys(recordedStreams)) {
		proxytest.WaitFor(e.t, "the recording of "+stream, func() bool { return e.end(stream) > until })
	}
}

// clip returns the frames that are recorded of a stream up to the given time, and how many seconds that should be.
func (e *recordingEdge) clip(stream, format string, end float64) (frames map[string][]frame, seconds float64) {
	stream, query, _ := strings.Cut(stream, "?")
	start := e.ranges(stream)[0].Start
	url := e.url(fmt.Sprintf("%s/clip.%s?utc=%.3f&duration=%.3f&%s", stream, format, start, end-start, query))
	return framesOf(e.t, url), end - start
}

// wantWhole checks the recorded streams, and others that are made from hi.ts, up to five seconds from now.
func (e *recordingEdge) wantWhole(others ...string) {
	end := unixNow() + 5
	e.awaitRecording(6, others...)
	streams := maps.Clone(recordedStreams)
	for _, stream := range others {
		streams[stream] = "hi.ts"
	}
	for stream, file := range streams {
		if ranges := e.ranges(stream); len(ranges) != 1 {
			e.t.Errorf("%s has the ranges %.2f", stream, ranges)
		}
		e.wantWholeClip(stream, file, "ts", end)
		if file != "mpeg2.ts" {
			e.wantWholeClip(stream, file, "mp4", end)
		}
	}
}

// wantWholeClip checks that a clip has each frame once, with increasing timestamps, and as many as its times imply.
func (e *recordingEdge) wantWholeClip(stream, file, format string, end float64) {
	frames, seconds := e.clip(stream, format, end)
	video := runs(frames[decodedVideo], e.studio.frames[file+decodedVideo])
	audio := runs(frames[audioPackets], e.studio.frames[file+audioPackets])
	late := seconds - float64(len(frames[decodedVideo]))/25
	if stream == "radio" {
		late = seconds - float64(len(frames[audioPackets]))*1024/24000
	}
	e.t.Logf("%s as %s: video %v, audio %v, %+.2f s late", stream, format, video, audio, late)
	slack := inexactStreams[stream]
	endsAmongBFrames := len(video) == 2 && video[0][1] < video[1][0] && video[1][1] <= video[0][1]+3
	hasWholeVideo := isWhole(video, slack) || endsAmongBFrames || stream == "radio"
	hasWholeAudio := isWhole(audio, slack) || format == "mp4" // the checksums are those of ADTS frames
	if !hasWholeVideo || !hasWholeAudio {
		e.t.Errorf("%s as %s is not whole", stream, format)
	}
	isLate := format == "mp4" && math.Abs(late) > 0.4 // two connections may be that far apart
	if isLate || slack == 0 && repeatsDTS(frames[videoPackets]) {
		e.t.Errorf("%s as %s has wrong times", stream, format)
	}
}

// inexactStreams has how many frames a move may repeat or skip. The transport rendition is joined by time, in whole
// GOPs.
var inexactStreams = map[string]int{"raw": 12}

// isWhole reports whether there are runs, and each continues the previous one to within slack frames.
func isWhole(runs [][2]int, slack int) bool {
	for i := 1; i < len(runs); i++ {
		if step := runs[i][0] - runs[i-1][1] - 1; max(step, -step) > slack {
			return false
		}
	}
	return runs != nil
}

// wantGaps checks that each stream has at most so many gaps of at most so many seconds, and repeats no frame.
func (e *recordingEdge) wantGaps(count int, seconds float64) {
	end := unixNow() + 3
	e.awaitRecording(4)
	for stream, file := range recordedStreams {
		var gaps []float64
		ranges := e.ranges(stream)
		for i := 1; i < len(ranges); i++ {
			gaps = append(gaps, ranges[i].Start-ranges[i-1].End)
		}
		frames, _ := e.clip(stream, "ts", end)
		kind := map[bool]string{false: decodedVideo, true: audioPackets}[stream == "radio"]
		all := runs(frames[kind], e.studio.frames[file+kind])
		e.t.Logf("%s: frames %v, gaps of %.2f s", stream, all, gaps)
		if all == nil || !slices.IsSortedFunc(all, func(a, b [2]int) int { return a[0] - b[1] - 1 }) {
			e.t.Errorf("%s has no frames, or repeats some", stream)
		}
		if len(gaps) > count || slices.Max(append(gaps, 0)) > seconds {
			e.t.Errorf("%s: want at most %d gaps of %g s", stream, count, seconds)
		}
	}
}

// upgrade replaces the edge's process at a random point of a GOP.
func (e *recordingEdge) upgrade() {
	e.awaitRecording(0)
	<-time.After(rand.N(2 * time.Second))
	var successor struct{ PID int }
	res, err := http.Post("http://"+e.host+harness.AdminPort+"/upgrade", "", nil)
	proxytest.Must(e.t, err)
	defer res.Body.Close()
	proxytest.Must(e.t, json.NewDecoder(res.Body).Decode(&successor))
	e.t.Cleanup(func() { syscall.Kill(successor.PID, syscall.SIGKILL) }) //nolint:errcheck // it may have exited
}

// watch plays the streams as HLS, which keeps no process from exiting.
func (e *recordingEdge) watch() {
	for _, stream := range []string{"rtsp", "ts", "abr"} {
		e.studio.send(e.t, "-i "+e.url(stream+"/plain.m3u8")+" -c copy -f null -", "")
	}
}

func (e *recordingEdge) joinedBy(t *testing.T) *recordingEdge {
	return e.studio.startEdge(t, "-cluster.join", e.host+harness.GossipPort)
}

func runAtOnce(t *testing.T, tests map[string]func(*testing.T)) {
	done := make(chan struct{})
	for name, test := range tests {
		go func() { t.Run(name, test); done <- struct{}{} }()
	}
	for range tests {
		<-done
	}
}

// A recording that moves has each frame once, apart from inexactStreams. A crash leaves a gap.
func TestMovesOfThePast(t *testing.T) {
	s := newStudio(t)
	shutDown := func(t *testing.T, hasViewers bool) {
		owner := s.startEdge(t)
		owner.awaitRecording(0)
		next := owner.joinedBy(t)
		if hasViewers {
			next.watch()
		}
		next.awaitRecording(3)
		<-time.After(rand.N(2 * time.Second))
		owner.Signal(syscall.SIGTERM)
		proxytest.Must(t, owner.Wait())
		owner.start()
		next.wantWhole()
	}
	runAtOnce(t, map[string]func(*testing.T){
		"shutdown":              func(t *testing.T) { shutDown(t, false) },
		"shutdown with viewers": func(t *testing.T) { shutDown(t, true) },
		"upgrade": func(t *testing.T) {
			source := "udp://" + proxytest.Host() + ":15008"
			e := s.startEdge(t, slices.Concat(alone, []string{"-source", "/tv/udp=" + source})...)
			s.send(t, "-i hi.ts -c copy -f mpegts -pkt_size 1316 "+source, "")
			e.awaitRecording(0, "udp")
			e.upgrade()
			proxytest.Must(t, e.Wait())
			e.wantWhole("udp")
		},
		"upgrades with viewers and a publisher": func(t *testing.T) {
			e := s.startEdge(t)
			s.send(t, "-i hi.ts -c copy -f flv rtmp://H:11935/tv/pushed", e.host)
			e.awaitRecording(0, "pushed")
			e.watch()
			e.upgrade()
			e.awaitRecording(4) // until the directory has moved
			e.upgrade()
			e.wantWhole("pushed")
		},
		"crash of the owner": func(t *testing.T) {
			owner := s.startEdge(t)
			owner.awaitRecording(0)
			next := owner.joinedBy(t)
			next.awaitRecording(3)
			owner.Kill()
			next.awaitRecording(0)
			owner.start()
			next.wantGaps(1, 6)
		},
		"two clusters merge": func(t *testing.T) {
			older := s.startEdge(t)
			older.awaitRecording(0)
			younger := s.startEdge(t)
			younger.awaitRecording(2)
			s.startEdge(t, "-cluster.join", older.host+harness.GossipPort+","+younger.host+harness.GossipPort)
			younger.awaitRecording(2)
			younger.wantWhole()
		},
	})
}

// Each of twenty crashes loses at most the last 3 s, and the rest decodes.
func TestCrashesOfThePast(t *testing.T) {
	s, tests := newStudio(t), map[string]func(*testing.T){}
	for i := range 4 {
		tests[fmt.Sprint("edge ", i)] = func(t *testing.T) {
			e, worst := s.startEdge(t, alone...), 0.0
			for range 5 {
				e.awaitRecording(0)
				<-time.After(rand.N(2 * time.Second))
				killedAt := unixNow()
				e.Kill()
				e.start()
				for stream := range recordedStreams {
					lost := killedAt - e.end(stream)
					worst = max(worst, lost)
					if lost > 3 {
						t.Errorf("%s has lost %.2f s at %.2f, and has %.2f", stream, lost, killedAt, e.ranges(stream))
					}
				}
			}
			t.Logf("at most %.2f s were lost", worst)
			e.wantGaps(5, 8)
		}
	}
	runAtOnce(t, tests)
}
