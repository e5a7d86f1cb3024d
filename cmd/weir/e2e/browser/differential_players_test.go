//go:build e2e && linux

package browser

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// Each frame shows its frameID as 16 black or white bars, with the lowest bit on the left.
const frameWidth, frameHeight, barWidth, frameRate = 128, 32, 8, 10

// A frameID has the number of a broadcast, and below it that of a frame.
type frameID int

const frameBits = 13

func newFrameID(broadcast, frame int) frameID { return frameID(broadcast<<frameBits + frame) }

func (id frameID) broadcast() int { return int(id >> frameBits) }

func (id frameID) String() string { return fmt.Sprintf("%d:%d", id.broadcast(), id%(1<<frameBits)) }

// A screen records the frames that one player shows.
type screen struct {
	route, url string
	hasEnded   atomic.Bool

	mu      sync.Mutex
	frames  []frameID
	latest  frameID   // the highest; ffmpeg repeats the last segment of an MPD that has ended
	shownAt time.Time // of latest
}

// show records a frame, given its first row of luma. Players redraw a frame while they wait.
func (s *screen) show(row []byte) {
	var id frameID
	for bit := range frameWidth / barWidth {
		luma := row[bit*barWidth+barWidth/2]
		if luma > 64 && luma < 192 { // a damaged frame counts as missing
			return
		}
		id |= frameID(luma>>7) << bit
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	isRedrawn := len(s.frames) > 0 && id == s.frames[len(s.frames)-1]
	if id != 0 && !isRedrawn {
		s.frames = append(s.frames, id)
	}
	if id > s.latest {
		s.latest, s.shownAt = id, time.Now()
	}
}

func (s *screen) shown() []frameID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.frames
}

func (s *screen) last() frameID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest
}

func (s *screen) idleTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.shownAt)
}

func (s *screen) String() string {
	all := s.shown()
	return fmt.Sprintf("%s: %d frames from %v to %v; ended: %v; jumps: %.300s",
		s.route, len(all), all[:min(1, len(all))], s.last(), s.hasEnded.Load(), fmt.Sprint(jumpsIn(all)))
}

// A jump is two frames that a player has shown in a row, but that are not successive.
type jump struct{ From, To frameID }

func jumpsIn(frames []frameID) (all []jump) {
	for i := 1; i < len(frames); i++ {
		if frames[i] != frames[i-1]+1 {
			all = append(all, jump{frames[i-1], frames[i]})
		}
	}
	return all
}

// run shows the YUV4MPEG2 that a command writes to its file descriptor 3.
func (s *screen) run(t *testing.T, args ...string) {
	r, w, err := os.Pipe()
	proxytest.Must(t, err)
	defer w.Close()
	proxytest.Must(t, w.Chmod(0o622)) // VLC reopens it as another user
	proxytest.Go(t, func(context.Context) {
		defer r.Close()
		defer s.hasEnded.Store(true)
		in, frame := bufio.NewReader(r), make([]byte, frameWidth*frameHeight*3/2)
		for line, err := in.ReadString('\n'); err == nil; line, err = in.ReadString('\n') {
			if !strings.HasSuffix(line, "FRAME\n") {
				continue
			}
			if _, err := io.ReadFull(in, frame); err == nil {
				s.show(frame)
			}
		}
	})
	cmd := exec.Command(args[0], args[1:]...)
	cmd.ExtraFiles = []*os.File{w}
	t.Cleanup(proxytest.Start(t, cmd).Kill)
}

// A framePlayer plays the URL of each screen on it, until the test ends.
type framePlayer struct {
	name    string
	play    func(*testing.T, []*screen)
	hasDASH bool
	// keepsTime says that it leaves out frames when the machine is busy, which differs between any two runs.
	keepsTime bool
	// holdsLastReload says that it may fetch segments without showing them. Once VLC has run dry, one reload of the
	// manifest may not restart it.
	holdsLastReload bool
}

var framePlayers = []framePlayer{
	{name: "ffmpeg", play: showWithFFmpeg, hasDASH: true},
	{name: "vlc", play: showWithVLC, hasDASH: true, keepsTime: true, holdsLastReload: true},
	{name: "hls.js", play: showInBrowser, keepsTime: true},
}

func showWithFFmpeg(t *testing.T, screens []*screen) {
	for _, s := range screens {
		input := "-i " + s.url
		if strings.HasSuffix(s.url, ".mpd") { // at the live edge, it would poll without a pause
			input = "-re " + input
		}
		s.run(t, strings.Fields("ffmpeg -v error -threads 1 -analyzeduration 500000 "+input+
			" -map 0:v:0 -fps_mode passthrough -flush_packets 1 -f yuv4mpegpipe pipe:3 -map 0:a:0 -f null -")...)
	}
}

func showWithVLC(t *testing.T, screens []*screen) {
	proxytest.Need(t, "cvlc", "vlc-bin vlc-plugin-base")
	command := "cvlc --quiet --vout=yuv --yuv-yuv4mpeg2 --yuv-file=/dev/fd/3 --aout=dummy --no-video-title-show " +
		"--no-drop-late-frames --no-skip-frames --avcodec-threads=1 --play-and-exit "
	if os.Getuid() == 0 { // VLC refuses to run as root
		command = "setpriv --reuid=65534 --regid=65534 --clear-groups --pdeathsig=KILL env HOME=/nonexistent " + command
	}
	for _, s := range screens {
		s.run(t, strings.Fields(command+s.url)...)
	}
}

// showInBrowser plays HLS with hls.js, and DASH with dash.js.
func showInBrowser(t *testing.T, screens []*screen) {
	needBrowser(t)
	mux, query := http.NewServeMux(), url.Values{}
	mux.Handle("/", http.FileServer(http.Dir("testdata")))
	mux.Handle("/hls.min.js", http.FileServer(http.Dir(playerDir)))
	mux.Handle("/dash.all.min.js", http.FileServer(http.Dir(playerDir)))
	for i, s := range screens {
		query.Add("url", s.url)
		mux.HandleFunc("/screen/"+strconv.Itoa(i), func(_ http.ResponseWriter, r *http.Request) {
			rows, err := io.ReadAll(r.Body)
			if err != nil {
				return
			}
			for row := range slices.Chunk(rows, frameWidth) {
				s.show(row)
			}
			s.hasEnded.Store(r.FormValue("ended") == "true")
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	startChromium(t, server.URL+"/screens.html?"+query.Encode())
}
