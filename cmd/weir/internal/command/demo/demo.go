// Package demo implements weir demo, which runs two origins with their agents, an edge and some viewers in one
// process.
package demo

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/agent"
	"weir/cmd/weir/internal/command/edge"
	"weir/proxy"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/server/origintest"
)

const (
	streamPath      = "/live/clock"
	hlsFolder       = "/hls/"                // a cached stream is named after its folder
	viewerInterval  = 500 * time.Millisecond // between the starts of two built-in viewers
	minKillInterval = time.Second            // lets one origin come back before the other is killed
)

const description = `Runs two origins with real media, sample cameras and a radio station, an edge and a few viewers.
It also accepts all flags of the edge: see weir -h all.`

// Command runs weir demo: two embedded origins, an edge in front of them, and a few viewers.
func Command(ctx context.Context, in cli.CommandInvocation) error {
	c := edge.NewCustomConfig("weir demo", in.CustomModes)
	c.Version = in.Version
	for name, value := range map[string]string{"rtsp": "127.0.0.1:8554", "http": "127.0.0.1:8080",
		"splitter.udp": "127.0.0.1:8000", "log.level": "warn", "drain.delay": "0s"} {
		c.SetDefault(name, value)
	}
	d := &demo{stdout: in.Stdout}
	c.Flags.DurationVar(&d.duration, "for", 0, "how long to run; 0 means until Ctrl-C")
	c.Flags.BoolVar(&d.json, "json", false, "print only a JSON summary")
	c.Flags.DurationVar(&d.killInterval, "kill", 0,
		"interval at which to kill the active origin, to show failover; 0 means never")
	c.Flags.IntVar(&d.viewers, "viewers", 5, "number of built-in viewers, started half a second apart")
	c.Help = func() cli.CommandHelp {
		return cli.NewCommandHelp(c.Subset("for", "kill", "json", "viewers"), "weir demo [flags]", description)
	}
	if err := c.Parse(in.Args); err != nil {
		return err
	}
	enableWebRTC(c)
	if c.Front.RTSP == "" || d.viewers < 0 || d.killInterval < 0 ||
		d.killInterval > 0 && d.killInterval < minKillInterval {
		return fmt.Errorf("the demo needs -rtsp, -viewers of 0 or more, and -kill of 0 or at least %v", minKillInterval)
	}
	if d.viewers > 0 && requiresCredentials(c) {
		return errors.New("the built-in viewers have no credentials: with -admission.keys, .jwt, .users or " +
			"-tls.client-ca, set -viewers 0")
	}
	return d.run(ctx, c, in)
}

// enableWebRTC gives WebRTC a free port at the address of -http, unless -webrtc is given or the splitter is off. All of
// 127.0.0.0/8 maps to 127.0.0.1, because ports on the other addresses are often picked before they are bound.
func enableWebRTC(c *edge.Config) {
	isGiven := false
	c.Flags.Visit(func(f *flag.Flag) { isGiven = isGiven || f.Name == "webrtc" })
	host, _, err := net.SplitHostPort(c.Front.HTTP)
	if strings.HasPrefix(host, "127.") {
		host = "127.0.0.1"
	}
	if !isGiven && err == nil && strings.Contains(c.Flags.Lookup("mode").Value.String(), "splitter") {
		c.SetDefault("webrtc", net.JoinHostPort(host, "0"))
	}
}

// requiresCredentials reports whether every viewer must authenticate. A hook may admit anonymous viewers.
func requiresCredentials(c *edge.Config) bool {
	return c.Admission.Hook == "" && c.Admission.Keys+c.Admission.JWT+c.Admission.Users+c.Front.ClientCA != ""
}

// A demo is one run of weir demo.
type demo struct {
	duration     time.Duration
	killInterval time.Duration // 0 means never
	viewers      int
	json         bool
	stdout       io.Writer

	servers   []server // the origins, and the sources of the samples
	origins   []*origintest.Origin
	agents    []*agent.Agent // one per origin, or none
	keyFile   string         // of their cluster; empty if there is none
	folder    string         // served at /vod/; empty if it could not be created
	node      *edge.Node
	canRewind bool // the samples are time-shifted
	start     time.Time

	gaps   packetGapTracker // since the last kill
	killed atomic.Int64

	mu         sync.Mutex
	clients    []*rtspclient.Client // the built-in viewers that connected
	longestGap time.Duration        // between two packets, after a kill
}

func (d *demo) run(ctx context.Context, c *edge.Config, in cli.CommandInvocation) error {
	log, level := c.NewLogger(in.Stderr)
	if dir, err := createVODFolder(); err != nil {
		log.Warn("cannot create a folder for VOD; only the origins serve the clip", zap.Error(err))
	} else {
		defer os.RemoveAll(dir) //nolint:errcheck // it is temporary
		d.folder = dir
		c.SetDefault("vod", "/vod/*=file://"+(&url.URL{Path: dir}).EscapedPath()+"/*.ts")
	}
	if dir := d.enableTimeshift(c, log); dir != "" {
		defer os.RemoveAll(dir) //nolint:errcheck // it is temporary
	}
	d.enableGossip(c, log)
	if d.keyFile != "" {
		defer os.Remove(d.keyFile) // it is temporary
	}
	if err := d.build(c, log, level); err != nil {
		return err
	}
	if d.duration > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.duration)
		defer cancel()
	}
	d.start = time.Now()
	// The origins stop after the edge, and the viewers before it.
	base := context.WithoutCancel(ctx)
	stopOrigins := cli.Spawn(base, func(ctx context.Context) { runServers(ctx, d.servers, log) })
	defer stopOrigins()
	stopAgents := cli.Spawn(base, func(ctx context.Context) { runServers(ctx, d.agents, log) })
	defer stopAgents()
	stopViewers := cli.Spawn(base, func(ctx context.Context) { d.present(ctx, log) })
	defer stopViewers()
	var nodeErr error
	signals := make(chan os.Signal, 2) // forwarded to the edge, which must also see a second signal
	nodeDone := make(chan struct{})
	stopNode := cli.Spawn(base, func(ctx context.Context) {
		defer close(nodeDone)
		nodeErr = d.node.Run(ctx, signals)
	})
	select {
	case <-ctx.Done():
	case sig := <-in.Signals:
		signals <- sig
	case <-nodeDone: // a part failed
	}
	report := d.report()
	stopViewers()
	printErr := d.printReport(report)
	go forwardSignals(in.Signals, signals, nodeDone)
	stopNode()
	level.SetLevel(zap.ErrorLevel) // after a second signal, the edge would warn that its origins are gone
	return errors.Join(nodeErr, printErr)
}

// present prints the URLs once they work, and then runs the viewers and shows the failover or the drain.
func (d *demo) present(ctx context.Context, log *zap.Logger) {
	d.awaitDiscovery(ctx)
	d.printf("%s", d.welcome())
	var wg sync.WaitGroup
	wg.Go(func() { d.runViewers(ctx, log) })
	if d.killInterval > 0 {
		d.killOrigins(ctx, log)
	} else if len(d.agents) > 0 {
		d.suggestDrain(ctx)
	}
	wg.Wait()
}

// enableTimeshift records the last minutes of the samples, unless the flags say otherwise. It returns the temporary
// directory, or "".
func (d *demo) enableTimeshift(c *edge.Config, log *zap.Logger) (dir string) {
	valueOf := func(name string) string { return c.Flags.Lookup(name).Value.String() }
	if d.killInterval > 0 || valueOf("timeshift.dir") != "" || !strings.Contains(valueOf("mode"), "splitter") {
		return ""
	}
	dir, err := os.MkdirTemp("", "weir-demo-timeshift-")
	if err != nil {
		log.Warn("cannot create a folder for time-shift", zap.Error(err))
		return ""
	}
	c.SetDefault("timeshift.dir", dir)
	d.canRewind = valueOf("timeshift") == ""
	if d.canRewind {
		c.SetDefault("timeshift", "/cam/=10m /radio/=10m")
	}
	return dir
}

// createVODFolder creates a temporary folder with the clip and the scenes of the sample cameras.
func createVODFolder() (dir string, err error) {
	if dir, err = os.MkdirTemp("", "weir-demo-"); err != nil {
		return "", err
	}
	err = os.CopyFS(dir, origintest.Files())
	for _, scene := range scenes {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, scene+".ts"), readScene(scene), 0o600))
	}
	if err != nil {
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	return dir, nil
}

// build creates the origins, the edge and the agents.
func (d *demo) build(c *edge.Config, log *zap.Logger, level zap.AtomicLevel) (err error) {
	for range 2 {
		o, err := origintest.New(origintest.Options{
			Addr: "127.0.0.1:0", HTTP: "127.0.0.1:0", Log: log, NoIndex: true, // it would hide the edge's list
			Files: originFiles{},
		})
		if err != nil {
			return fmt.Errorf("embedded origin: %w", err)
		}
		d.origins, d.servers = append(d.origins, o), append(d.servers, o)
		if d.keyFile == "" {
			c.SetDefault("origin", o.URL())
			c.SetDefault("origin", o.HTTPURL())
		}
	}
	if d.killInterval == 0 { // failover is shown on one stream
		if err := d.addSamples(c, log); err != nil {
			return fmt.Errorf("sample source: %w", err)
		}
		log = log.WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core { return sampleLogFilter{c} }))
	}
	d.node, err = edge.New(c, log, level)
	if err != nil || d.keyFile == "" {
		return err
	}
	return d.addAgents(c.Version)
}

// originFiles has the default files of an origin, both at its root and in hlsFolder.
type originFiles struct{}

// Open implements fs.FS.
func (originFiles) Open(name string) (fs.File, error) {
	return origintest.Files().Open(strings.TrimPrefix(name, hlsFolder[1:]))
}

// forwardSignals copies signals until done is closed.
func forwardSignals(from <-chan os.Signal, to chan<- os.Signal, done <-chan struct{}) {
	for {
		select {
		case sig := <-from:
			to <- sig
		case <-done:
			return
		}
	}
}

// runServers runs embedded origins or agents until ctx is done.
func runServers[S server](ctx context.Context, servers []S, log *zap.Logger) {
	var wg sync.WaitGroup
	for _, o := range servers {
		wg.Go(func() {
			if err := o.Run(ctx); err != nil {
				log.Error("embedded server failed", zap.Error(err))
			}
		})
	}
	wg.Wait()
}

// welcome returns the text that lists the URLs to open.
func (d *demo) welcome() string {
	rtsp := "rtsp://" + d.node.Front.RTSPAddr().String()
	until := "until Ctrl-C"
	if d.duration > 0 {
		until = "for " + d.duration.String()
	}
	page, file := "", ""
	if a := d.node.Front.HTTPAddr(); a != nil {
		page = "\n  open     http://" + a.String() + streamPath + "/   live video in a browser\n"
		if d.node.Front.Addr("webrtc") != nil {
			page += "  WebRTC   http://" + a.String() + "/live/video/   the same without its AAC audio\n"
		}
		if d.killInterval == 0 {
			page = "\n  browse   http://" + a.String() + "/   cameras, radio and VOD; " + brokenPath +
				" is broken on purpose" + page +
				"  ABR      http://" + a.String() + ladderPath + "/   two renditions, and a quality menu\n"
		}
		if d.canRewind {
			page += "  rewind   http://" + a.String() + "/cam/harbor/   pause, or go back up to 10 minutes\n"
		}
		file = "\n  HLS      ffplay http://" + a.String() + hlsFolder + "clip.m3u8   (served from the cache)"
		if d.folder != "" {
			file = "\n           http://" + a.String() + "/vod/   (lists the local folder " + d.folder + ")" + file
		}
	}
	return fmt.Sprintf(`Weir is running %[1]s with two origins, one edge and %[2]d built-in viewers.
%[8]s
%[7]s
  RTSP     ffplay %[3]s%[4]s
           (or mpv, gst-play-1.0; also %[3]s/live/video and %[3]s/live/radio)
  VOD      ffplay %[3]s/vod/clip%[6]s
  status   http://%[5]s/

`, until, d.viewers, rtsp, streamPath, d.node.Admin.Addr(), file, page, d.describeInputs())
}

// describeInputs explains the rows of weir origins and of the dashboard.
func (d *demo) describeInputs() string {
	text := "Each origin has an RTSP and an HTTP address."
	if len(d.agents) > 0 {
		text = "The edge finds origin1 and origin2 by gossip; each has an RTSP and an HTTP address."
	}
	if d.killInterval == 0 {
		text += fmt.Sprintf("\nThe cameras and the radio station are %d sources.", sampleCount)
	}
	if d.viewers > 0 && d.node.Front.HTTPAddr() != nil {
		text += "\nThe viewers also download an HLS clip, which the dashboard counts as one more viewer at first."
	}
	return text
}

// runViewers starts the built-in viewers one after another, and waits for them.
func (d *demo) runViewers(ctx context.Context, log *zap.Logger) {
	url := "rtsp://" + d.node.Front.RTSPAddr().String() + streamPath
	var wg sync.WaitGroup
	defer wg.Wait()
	files := &http.Client{Transport: &http.Transport{}}
	defer files.CloseIdleConnections()
	for i := range d.viewers {
		wg.Go(func() {
			if err := d.view(ctx, url, i); err != nil && ctx.Err() == nil {
				log.Warn("built-in RTSP viewer failed", zap.Int("number", i+1), zap.Error(err))
			}
		})
		wg.Go(func() {
			err := errors.Join(d.fetch(ctx, files, "clip.m3u8"), d.fetch(ctx, files, "clip.ts"))
			if err != nil && ctx.Err() == nil {
				log.Warn("built-in HTTP viewer failed", zap.Int("number", i+1), zap.Error(err))
			}
		})
		if !proxy.Sleep(ctx, viewerInterval) {
			return
		}
	}
}

func (d *demo) view(ctx context.Context, url string, i int) error {
	v, err := rtspclient.Open(ctx, rtspclient.Options{URL: url, UserAgent: "weir demo, viewer " + strconv.Itoa(i+1),
		OnPacket: func(int, []byte) { d.gaps.record(i) }})
	if err != nil {
		return err
	}
	defer d.gaps.remove(i)
	d.mu.Lock()
	d.clients = append(d.clients, v)
	d.mu.Unlock()
	return v.Run(ctx)
}

// fetch downloads a file of the clip over HTTP, through the cache.
func (d *demo) fetch(ctx context.Context, c *http.Client, name string) error {
	a := d.node.Front.HTTPAddr()
	if a == nil {
		return nil
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+a.String()+hlsFolder+name, nil)
	if err != nil {
		return err
	}
	res, err := c.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	_, err = io.Copy(io.Discard, res.Body)
	return err
}

// printf prints to standard output, unless -json is set.
func (d *demo) printf(format string, args ...any) {
	if !d.json {
		fmt.Fprintf(d.stdout, format, args...)
	}
}
