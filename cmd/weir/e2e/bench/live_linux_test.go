//go:build e2e

package bench

import (
	"cmp"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var liveProfiles = flag.String("profiles", "", "the directory for BenchmarkLive's CPU and heap profiles of Weir")

const (
	liveFPS      = 25
	liveGOP      = 2 * time.Second
	liveDuration = 2 * liveGOP  // of one measurement
	liveClipTime = 20 * liveGOP // longer than any round
	liveAudio    = 128          // kbit/s
)

// A liveRow is one workload of BenchmarkLive.
type liveRow struct {
	name             string
	streams, viewers int
	protocol         string        // of the viewers
	warmUp           time.Duration // before they connect
	settle           time.Duration // after that, until the GOP cache has been sent or the playlists are full
}

var liveRows = []liveRow{
	{"flv", 1, 300, "flv", 3 * time.Second, time.Second},
	{"rtmp", 1, 300, "rtmp", 3 * time.Second, time.Second},
	{"ts", 1, 300, "ts", 3 * time.Second, time.Second},
	{"rtsp", 1, 300, "rtsp", 3 * time.Second, time.Second},
	{"hls", 1, 300, "hls", 6 * time.Second, 2 * time.Second},
	{"hls-ts", 1, 300, "hls-ts", 6 * time.Second, 2 * time.Second},
	{"srt", 1, 30, "srt", 3 * time.Second, 2500 * time.Millisecond},
	{"publishers", 200, 0, "", 6 * time.Second, 0},
	{"flv-pairs", 200, 200, "flv", 6 * time.Second, 3 * time.Second},
	{slowRow1, 100, 100, "flv", 6 * time.Second, 4 * time.Second},
	{slowRow5, 100, 100, "flv", 6 * time.Second, 4 * time.Second},
	{"hls-pairs", 200, 200, "hls", 6 * time.Second, 7 * time.Second},
	{pullsRow, 200, 1000, "rtmp", time.Second, 4 * time.Second},
	{forwardsRow, 200, 200, "rtmp", 6 * time.Second, 3 * time.Second},
}

// The rows with few frames per second, and without audio.
const (
	slowRow1 = "slow-1"
	slowRow5 = "slow-5"
)

var slowFPS = map[string]int{slowRow1: 1, slowRow5: 5, slowCamerasRow: 5}

func (r liveRow) fps() int { return cmp.Or(slowFPS[r.name], liveFPS) }

// audioKbits returns the bit rate of the row's audio, or 0.
func (r liveRow) audioKbits() int {
	if r.fps() != liveFPS {
		return 0
	}
	return liveAudio
}

// liveBars limits the CPU of some rows, relative to nginx-rtmp.
var liveBars = map[string]float64{pullsRow: 1.0, forwardsRow: 1.6}

// BenchmarkLive measures published streams of 2 Mbit/s in steady state: the server's CPU seconds per GB of media, its
// memory, and the delay from a frame's last byte in to its last byte out. It alternates with nginx-rtmp where that has
// the protocol, and with another build if -old is given. With -mediamtx, further rows compare with that. Each round has
// a new server process, and counts only if all clients got all frames.
func BenchmarkLive(b *testing.B) {
	clip := liveClip(b)
	servers := map[string]liveStarter{"nginx": startLiveNginx, "weir": liveWeir(newBinary(b))}
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "old" {
			servers["old"] = liveWeir(builds(b)[1])
		}
	})
	for _, row := range liveRows {
		names := slices.Sorted(maps.Keys(servers))
		if slices.Contains([]string{"ts", "hls-ts", "rtsp", "srt"}, row.protocol) {
			names = slices.DeleteFunc(names, func(name string) bool { return name == "nginx" })
		}
		b.Run(row.name, func(b *testing.B) { row.compare(b, names, servers, row.clip(b)) })
	}
	if *mediaMTXBinary != "" {
		servers["mediamtx"] = startMediaMTX
		delete(servers, "nginx")
		for _, row := range mediaMTXRows {
			b.Run(row.name, func(b *testing.B) { row.compare(b, slices.Sorted(maps.Keys(servers)), servers, row.clip(b)) })
		}
	}
	b.Run("first-frame", func(b *testing.B) { measureFirstFrame(b, clip) })
	b.Run(originDeathRow, measureOriginDeath)
}

// A liveStarter starts a server for one round.
type liveStarter func(*testing.B, liveRow) *liveTarget

// compare measures the named servers in turn, and reports the medians of the rounds that count.
func (r liveRow) compare(b *testing.B, names []string, servers map[string]liveStarter, clip string) {
	all := map[string][]float64{}
	for b.Loop() {
		for range *buildRounds {
			slices.Reverse(names)
			for _, name := range names {
				got, err := r.measure(b, name, servers[name](b, r), clip)
				if err != nil {
					b.Logf("%s: the round does not count: %v", name, err)
				}
				for unit, v := range got {
					all[name+"-"+unit] = append(all[name+"-"+unit], v)
				}
			}
		}
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	for unit, values := range all {
		b.ReportMetric(harness.Median(values), unit)
	}
	for _, name := range names {
		if all[name+"-s/GB"] == nil {
			b.Errorf("no round of %s counts", name)
		}
		b.Logf("%s: %.2f s/GB", name, all[name+"-s/GB"])
	}
	if slices.Contains(names, "mediamtx") && !b.Failed() {
		for unit, label := range map[string]string{"s/GB": "CPU", "MB": "memory"} {
			b.ReportMetric(harness.Median(all["weir-"+unit])/harness.Median(all["mediamtx-"+unit]), label+"/mediamtx")
		}
	}
	if bar, ok := liveBars[r.name]; ok && !b.Failed() {
		ratio := harness.Median(all["weir-s/GB"]) / harness.Median(all["nginx-s/GB"])
		b.ReportMetric(ratio, "weir/nginx")
		if ratio > bar {
			b.Errorf("Weir needs %.2f times the CPU of nginx-rtmp, want at most %.1f", ratio, bar)
		}
	}
}

// liveClip returns the clip of most rows.
func liveClip(b *testing.B) string { return liveRow{}.clip(b) }

// clip returns an FLV file with H.264 without B-frames, and any AAC. It is encoded once and kept in build/.
func (r liveRow) clip(b *testing.B) string {
	kbits := r.kbits()
	path := harness.RepoPath(fmt.Sprintf("build/bench-live-%d-%d.flv", kbits, r.fps()))
	if _, err := os.Stat(path); err == nil {
		return path
	}
	proxytest.Must(b, os.MkdirAll(filepath.Dir(path), 0o755))
	audio := fmt.Sprintf("-c:a aac -aac_coder fast -ac 2 -b:a %dk", r.audioKbits())
	if r.audioKbits() == 0 {
		audio = "-an"
	}
	harness.RunFFmpeg(b, filepath.Dir(path), strings.Fields(fmt.Sprintf(`-y
		-f lavfi -i testsrc2=s=640x360:r=%d,noise=c0s=30,noise=c0s=6:c0f=t -f lavfi -i anoisesrc=r=48000 -t %v
		-c:v libx264 -preset ultrafast -g %v -b:v %[4]dk -maxrate %[4]dk -bufsize %[4]dk -pix_fmt yuv420p
		%s -f flv %s.part`,
		r.fps(), liveClipTime.Seconds(), float64(r.fps())*liveGOP.Seconds(), kbits, audio, filepath.Base(path)))...)
	proxytest.Must(b, os.Rename(path+".part", path))
	return path
}

// A liveTarget is a running server of BenchmarkLive.
type liveTarget struct {
	*measuredProcess
	urls  map[string]string // by protocol; %d stands for the stream's number
	admin string            // the address of Weir's admin API
	files string            // the directory of nginx's HLS files, which count as memory

	origin *liveTarget // from which it pulls, or to which it forwards; may be nil
}

// liveWeir returns a function that starts a build with its defaults, except that it does not refuse viewers while the
// clients keep the machine busy.
func liveWeir(binary string, flags ...string) liveStarter {
	return func(b *testing.B, row liveRow) *liveTarget {
		web, rtmp, rtsp := proxytest.ClosedAddr(b), proxytest.ClosedAddr(b), proxytest.ClosedAddr(b)
		srt, admin := harness.FreeUDPAddr(b), proxytest.ClosedAddr(b)
		cmd := exec.Command(binary, "-http", web, "-rtmp", rtmp, "-rtsp", rtsp, "-srt", srt,
			"-admin", admin, "-splitter.udp", "", "-admission.shed-cpu", "0", "-log.level", "error")
		cmd.Args = append(cmd.Args, flags...)
		origin := row.startOrigin(b)
		if origin != nil && !row.hasCameras() {
			cmd.Args = append(cmd.Args, "-origin", origin.rtmpServer())
		}
		switch row.name {
		case pullsRow:
		case idleCamerasRow, viewedCamerasRow, slowCamerasRow:
			for path, url := range row.cameras(origin) {
				cmd.Args = append(cmd.Args, "-source", "/"+path+"="+url+"#always,transport=tcp")
			}
		case forwardsRow, originDeathRow:
			cmd.Args = append(cmd.Args, "-publish", "/live/#origin")
		default:
			cmd.Args = append(cmd.Args, "-publish", "/live/")
		}
		stream := "http://" + web + "/live/s%d"
		process := startMeasured(b, "weir", rtmp, cmd)
		return &liveTarget{measuredProcess: process, origin: origin, admin: admin, urls: map[string]string{
			"flv": stream + ".flv", "ts": stream + ".ts", "hls": stream + "/plain.m3u8", "hls-ts": stream + "/ts.m3u8",
			"rtmp": "rtmp://" + rtmp + "/live/s%d", "rtsp": "rtsp://" + rtsp + "/live/s%d",
			"srt": "srt://" + srt + "?streamid=#!::r=live/s%d", "ll-hls": stream + "/index.m3u8",
		}}
	}
}

// startLiveNginx runs one process, since nginx-rtmp's workers do not share streams. It has no HTTP-FLV, so those
// viewers get RTMP.
func startLiveNginx(b *testing.B, row liveRow) *liveTarget {
	files, err := os.MkdirTemp("/dev/shm", "nginx")
	proxytest.Must(b, err)
	b.Cleanup(func() { os.RemoveAll(files) })
	web, rtmp, hls := proxytest.ClosedAddr(b), proxytest.ClosedAddr(b), "off"
	if row.protocol == "hls" {
		hls = "on"
	}
	relay, origin := "", row.startOrigin(b)
	switch row.name {
	case pullsRow:
		relay = "pull " + origin.rtmpServer() + "/live;"
	case forwardsRow:
		relay = "push " + origin.rtmpServer() + "/live;"
	}
	config := proxytest.File(b, "nginx.conf", fmt.Appendf(nil, `load_module /usr/lib/nginx/modules/ngx_rtmp_module.so;
daemon off;
master_process off;
pid nginx.pid;
events { worker_connections 4096; }
rtmp {
	access_log off;
	server {
		listen %[1]s;
		chunk_size 60000;
		application live { live on; hls %[2]s; hls_path %[3]s; hls_fragment %[4]v; hls_playlist_length 14s; %[6]s }
	}
}
http {
	access_log off;
	sendfile on;
	tcp_nopush on;
	client_body_temp_path temp;
	proxy_temp_path temp;
	fastcgi_temp_path temp;
	uwsgi_temp_path temp;
	scgi_temp_path temp;
	server { listen %[5]s; root %[3]s; }
}
`, rtmp, hls, files, liveGOP, web, relay))
	cmd := exec.Command(harness.FindProgram(b, "nginx", "nginx libnginx-mod-rtmp"),
		"-e", "stderr", "-p", filepath.Dir(config), "-c", config)
	stream := "rtmp://" + rtmp + "/live/s%d"
	process := startMeasured(b, "nginx", rtmp, cmd)
	return &liveTarget{measuredProcess: process, origin: origin, files: files, urls: map[string]string{
		"rtmp": stream, "flv": stream, "hls": "http://" + web + "/s%d.m3u8",
	}}
}

// memory returns the server's resident bytes, plus those of its files.
func (t *liveTarget) memory(b *testing.B) int64 {
	size := harness.RSS(b, t.pid)
	names, _ := fs.Glob(os.DirFS(t.files), "*.ts") // fails only on a bad pattern
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(t.files, name)); err == nil { // or it has expired
			size += info.Size()
		}
	}
	return size
}

// saveProfiles writes files whose names start with prefix.
func (t *liveTarget) saveProfiles(b *testing.B, prefix string) {
	proxytest.Must(b, os.MkdirAll(filepath.Dir(prefix), 0o755))
	for suffix, path := range map[string]string{".cpu": "profile?seconds=4", ".heap": "heap?gc=1"} {
		proxytest.Must(b, os.WriteFile(prefix+suffix, bodyOf(b, "http://"+t.admin+"/debug/pprof/"+path), 0o644))
	}
}

// measure runs one round, and stops the server.
func (r liveRow) measure(b *testing.B, name string, server *liveTarget, clip string) (figures, error) {
	defer os.RemoveAll(server.files)
	ingest, watched := server, server
	switch r.name {
	case pullsRow, idleCamerasRow, viewedCamerasRow, slowCamerasRow:
		ingest = server.origin
		defer ingest.stop()
	case forwardsRow:
		watched = server.origin
		defer watched.stop()
	}
	defer server.stop()
	load := newLiveLoad(b.Context())
	defer load.stop()
	if r.protocol == "srt" {
		load.publishSRT(fmt.Sprintf(server.urls["srt"], 0)+",m=publish", clip)
	} else {
		proxytest.Must(b, load.publishRTMP(ingest.urls["rtmp"], r.streams, clip))
	}
	<-time.After(r.warmUp)
	load.view(r.protocol, watched.urls[r.protocol], r.viewers)
	<-time.After(r.settle)

	cpu := cpuTime(b, server.pid)
	delays, err := load.observe(r.fps(), strings.HasPrefix(r.protocol, "hls"))
	cpu = cpuTime(b, server.pid) - cpu
	if err != nil {
		return nil, err
	}
	gigabytes := float64(cmp.Or(r.viewers, r.streams)*(r.kbits()+r.audioKbits())) / 8e6 * liveDuration.Seconds()
	got := figures{"s/GB": cpu.Seconds() / gigabytes, "MB": float64(server.memory(b)) / 1e6}
	if slices.Sort(delays); len(delays) > 0 {
		got["ms-p50"], got["ms-p99"] = harness.Median(delays), delays[len(delays)*99/100]
	}
	if name == "weir" && *liveProfiles != "" {
		server.saveProfiles(b, filepath.Join(*liveProfiles, r.name))
	}
	return got, nil
}
