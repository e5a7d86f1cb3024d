//go:build e2e

package bench

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// packagerFailover is how long players are measured after their packager is killed.
const packagerFailover = 30 * time.Second

const clipAudioFrame = 1024 * time.Second / 48000

// A packagerPair is two ffmpegs that package one feed with separate audio, each behind its own nginx.
type packagerPair struct {
	segmentType   string // of ffmpeg
	apart         time.Duration
	killsEarlier  bool
	name, address string
	victim        *proxytest.Process
	meters        []*stallMeter
}

// A packagerTable has the stalls of all runs, by pair and player.
type packagerTable struct {
	rows  [][2]string
	cells map[[2]string][]stallFigure
}

func (t *packagerTable) print() {
	if len(t.rows) == 0 {
		return
	}
	printMedianLegend()
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprintln(w, "KILLED PACKAGER\tPLAYER\tSTALL")
	for _, row := range t.rows {
		fmt.Fprintf(w, "%s\t%s\t%v\n", row[0], row[1], medianOf(t.cells[row]))
	}
}

// runPackagers kills the packager in use of four pairs, behind one edge with its default settings. nginx goes on
// serving the last playlist, which takes longer to notice than a refused connection.
func runPackagers(b *testing.B, segmentType string, table *packagerTable) {
	s := &outageSite{b: b, lan: harness.NewLAN(b, "web1", "web2", "edge", "viewer"), dir: b.TempDir()}
	s.origins = []*harness.Host{s.lan.Hosts["web1"], s.lan.Hosts["web2"]}
	edge, viewer := s.lan.Hosts["edge"], s.lan.Hosts["viewer"]
	s.writeClip()
	args := []string{outageBinary(b), "-admission.shed-cpu", "0", "-source-file", ""}
	for _, h := range s.origins {
		s.startNginx(h, fmt.Sprintf(`
			types { application/vnd.apple.mpegurl m3u8; video/mp2t ts; }
			server { listen 80; root %s/%s; }`, s.dir, h.Name))
		h.WaitForListeners(h.Addr + ":80")
		args = append(args, "-origin", "http://"+h.Addr)
	}
	edge.Start(args...)
	edge.WaitForListeners(edge.Addr + ":8080")

	var pairs []*packagerPair
	for _, apart := range []time.Duration{30 * time.Second, 10 * time.Minute} {
		for _, killsEarlier := range []bool{true, false} {
			p := &packagerPair{segmentType: segmentType, apart: apart, killsEarlier: killsEarlier}
			s.startPair(p, viewer, fmt.Sprintf("http://%s:8080/live/pair%d/", edge.Addr, len(pairs)))
			pairs = append(pairs, p)
		}
	}
	s.playPairs(pairs, viewer)
	proxy.Sleep(b.Context(), outageCalm)
	began := time.Now()
	for _, p := range pairs {
		p.victim.Kill()
	}
	proxy.Sleep(b.Context(), packagerFailover)
	ended := time.Now()
	for _, p := range pairs {
		for _, m := range p.meters {
			row := [2]string{p.name, m.measure}
			if table.cells[row] == nil {
				table.rows = append(table.rows, row)
			}
			table.cells[row] = append(table.cells[row], m.between(began, ended))
		}
	}
}

// startPair starts the packagers of the stream in a folder. The earlier one gets the numbers and timestamps that it
// would have reached by now.
func (s *outageSite) startPair(p *packagerPair, viewer *harness.Host, folder string) {
	_, path, _ := strings.Cut(folder, ":8080")
	p.address = folder + "main.m3u8"
	p.name = fmt.Sprint(p.segmentType, ", ", map[bool]string{true: "earlier", false: "later"}[p.killsEarlier], " by ",
		p.apart)
	for _, h := range s.origins { // a finished film shows which origin the edge prefers for the folder
		proxytest.Must(s.b, os.MkdirAll(filepath.Join(s.dir, h.Name, path), 0o755))
		s.write(filepath.Join(h.Name, path, "probe.m3u8"), "#EXTM3U\n#EXTINF:2,"+h.Name+"\n0.ts\n#EXT-X-ENDLIST\n")
	}
	_, probe, err := viewer.Get(folder + "probe.m3u8")
	proxytest.Must(s.b, err)
	for _, h := range s.origins {
		isInUse := strings.Contains(string(probe), h.Name)
		var age time.Duration
		if isInUse == p.killsEarlier {
			age = p.apart
		}
		packager := h.Start("ffmpeg", "-nostdin", "-v", "error", "-re", "-stream_loop", "-1", "-i", s.dir+"/clip.mp4",
			"-map", "0:v", "-map", "0:a", "-c", "copy", "-output_ts_offset", fmt.Sprint(age.Seconds()), "-f", "hls",
			"-start_number", fmt.Sprint(int(age.Seconds())/2), "-master_pl_name", "main.m3u8",
			"-hls_segment_type", p.segmentType,
			"-var_stream_map", "v:0,agroup:a,name:video a:0,agroup:a,name:audio,default:yes",
			filepath.Join(s.dir, h.Name, path, "%v", "index.m3u8"))
		if isInUse {
			p.victim = packager
		}
	}
}

var fourSegments = regexp.MustCompile(`(?s)(#EXTINF.*){4}`)

// playPairs returns once all players play.
func (s *outageSite) playPairs(pairs []*packagerPair, viewer *harness.Host) {
	running := new(sync.WaitGroup)
	s.b.Cleanup(running.Wait)
	players := &outagePlayers{host: viewer, client: viewer.NewHTTPClient(), running: running}
	inBrowser := map[string]*stallMeter{}
	for _, p := range pairs {
		proxytest.WaitFor(s.b, "the playlist has four segments", func() bool {
			code, text, _ := viewer.Get(strings.Replace(p.address, "main", "video/index", 1))
			return code == http.StatusOK && fourSegments.Match(text)
		})
		for _, player := range []string{"hls.js", "Shaka", "ffmpeg: video", "ffmpeg: audio"} {
			p.meters = append(p.meters, players.newMeter(p.name, player))
		}
		inBrowser[p.address], inBrowser[shakaPrefix+p.address] = p.meters[0], p.meters[1]
		players.startFFmpeg(s.b.Context(), p.meters[2], clipFrame, "-i", p.address, "-map", "0:a:0", "-c", "copy",
			"-f", "null", "-")
		players.startFFmpeg(s.b.Context(), p.meters[3], clipAudioFrame, "-i", p.address, "-map", "0:a:0") // as stream 0
	}
	players.startBrowser(inBrowser)
	for _, m := range players.meters {
		proxytest.WaitFor(s.b, m.measure+" plays "+m.stream, m.hasStarted)
	}
}
