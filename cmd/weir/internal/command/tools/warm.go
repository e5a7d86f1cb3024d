package tools

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/schollz/progressbar/v3"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/load"
	"weir/proxy"
	"weir/proxy/sys/textfile"
)

const (
	// maxQueuedURLs is how many URLs are read ahead of the requests, so that the progress bar has a total.
	maxQueuedURLs = 10_000
	// maxListedFailures is how many failures are printed individually.
	maxListedFailures = 5
	// maxParallel is the upper limit of -parallel.
	maxParallel = 256
)

// A cacheWarmer requests URLs from an edge like a viewer, so that the edge caches them.
type cacheWarmer struct {
	edge     *url.URL
	parallel int
	follow   bool
	limiter  load.RateLimiter
	client   *http.Client

	listed atomic.Int64 // URLs read from the arguments and lists
	bar    *progressbar.ProgressBar
	stats  warmStats // used only by dispatch
}

// warmStats counts the results of a run.
type warmStats struct {
	found    int // URLs found in playlists
	done     int
	failed   int
	failures []string // the first few
	byStatus [4]int   // successful requests, indexed by cacheStatus
	bytes    int64
}

// WarmCommand runs weir warm, which preloads an edge's cache.
func WarmCommand(ctx context.Context, in cli.CommandInvocation) error {
	return warm(ctx, in, os.Stdin)
}

func warm(ctx context.Context, in cli.CommandInvocation, stdin io.Reader) error {
	fs := flag.NewFlagSet("weir warm", flag.ContinueOnError)
	w := &cacheWarmer{}
	edge := fs.String("edge", "http://127.0.0.1:8080",
		"`URL` of the edge to preload. Every request goes there, with the Host of the listed URL")
	fs.IntVar(&w.parallel, "parallel", 4, "number of concurrent `requests`")
	fs.Var(&w.limiter.Rate, "rate", "average download rate of all requests together, such as 200Mbit/s; 0 means no "+
		"limit. The edge may fetch a large object faster than this")
	fs.BoolVar(&w.follow, "follow", false, "also request the renditions and segments of HLS playlists")
	if err := cli.ParseCommand(fs, in, "[flags] URL|@FILE|-...",
		"Preloads an edge's cache. URLs come from the arguments, from files, or from standard input (-).\n"+
			"Empty lines and lines that start with # are skipped. A path is resolved against -edge."); err != nil {
		return err
	}
	if err := w.validate(*edge, fs.NArg()); err != nil {
		return err
	}
	w.client = newWarmClient(w.parallel)
	defer w.client.CloseIdleConnections()
	w.bar = newWarmBar(in.Stderr)
	ctx, stop := cli.CancelOnSignal(ctx, in.Signals)
	defer stop()
	start := time.Now()
	list := make(chan warmJob, maxQueuedURLs)
	// This goroutine is not waited for, because a read from standard input cannot be canceled.
	go w.read(ctx, fs.Args(), stdin, list)
	w.dispatch(ctx, list)
	w.bar.Clear() //nolint:errcheck // the bar is cosmetic
	return w.report(ctx, in, time.Since(start))
}

func (w *cacheWarmer) validate(edge string, args int) (err error) {
	if w.parallel < 1 || w.parallel > maxParallel {
		err = fmt.Errorf("-parallel %d: must be 1 to %d (%w)", w.parallel, maxParallel, cli.ErrUsage)
	}
	if args == 0 {
		err = errors.Join(err, fmt.Errorf("specify URLs, @FILE, or - for standard input (%w)", cli.ErrUsage))
	}
	var edgeErr error
	w.edge, edgeErr = cli.ParseServerURL("-edge", edge)
	return errors.Join(err, edgeErr)
}

// newWarmBar returns a progress bar that is visible only on a terminal.
func newWarmBar(stderr io.Writer) *progressbar.ProgressBar {
	return progressbar.NewOptions64(1, progressbar.OptionSetWriter(stderr),
		progressbar.OptionSetVisibility(cli.IsTerminal(stderr)),
		progressbar.OptionShowCount(), progressbar.OptionThrottle(100*time.Millisecond), progressbar.OptionSetWidth(30))
}

// read sends a job to list for each URL in args, and for each URL in the files that args names. It then closes list.
func (w *cacheWarmer) read(ctx context.Context, args []string, stdin io.Reader, list chan<- warmJob) {
	defer close(list)
	for _, arg := range args {
		file, isFile := strings.CutPrefix(arg, "@")
		var err error
		switch {
		case arg == "-":
			err = w.readLines(ctx, stdin, list)
		case isFile:
			err = w.readFile(ctx, file, list)
		default:
			err = w.send(ctx, w.newJob(arg), list)
		}
		if err != nil && w.send(ctx, warmJob{name: arg, err: err}, list) != nil {
			return
		}
	}
}

func (w *cacheWarmer) readFile(ctx context.Context, name string, list chan<- warmJob) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return w.readLines(ctx, f, list)
}

func (w *cacheWarmer) readLines(ctx context.Context, r io.Reader, list chan<- warmJob) error {
	sc := bufio.NewScanner(textfile.NewReader(r))
	for sc.Scan() {
		line := strings.TrimSpace(sc.Text())
		if line == "" || line[0] == '#' {
			continue
		}
		if err := w.send(ctx, w.newJob(line), list); err != nil {
			return err
		}
	}
	return sc.Err()
}

func (w *cacheWarmer) send(ctx context.Context, e warmJob, list chan<- warmJob) error {
	select {
	case list <- e:
		w.listed.Add(1)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// newJob resolves a URL or path from a list against the edge's URL.
func (w *cacheWarmer) newJob(s string) warmJob {
	u, err := w.edge.Parse(s)
	if err == nil && (u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		err = errors.New("neither a path nor an HTTP or HTTPS URL")
	}
	if err != nil {
		return warmJob{name: s, err: err}
	}
	return warmJob{name: proxy.Redact(u), url: u}
}

// report prints the summary, and returns an error if any request failed.
func (w *cacheWarmer) report(ctx context.Context, in cli.CommandInvocation, took time.Duration) error {
	t := &w.stats
	fmt.Fprintf(in.Stdout, "%s: %d stored, %d already cached, %d not cacheable, %d failed; %.1f MB in %.1f s\n",
		cli.Plural(t.done, "URL"),
		t.byStatus[statusStored], t.byStatus[statusHit], t.byStatus[statusNotStored]+t.byStatus[statusUnknown],
		t.failed, float64(t.bytes)/1e6, took.Seconds())
	if n := t.byStatus[statusUnknown]; n > 0 && n == t.done-t.failed {
		fmt.Fprintln(in.Stderr,
			"No response had a Cache-Status header: is cache in the edge's -mode, and is -edge right?")
	}
	var err error
	if t.failed > 0 {
		more := ""
		if t.failed > len(t.failures) {
			more = "\n  and others"
		}
		err = fmt.Errorf("%d of %s failed:\n  %s%s", t.failed, cli.Plural(t.done, "URL"),
			strings.Join(t.failures, "\n  "), more)
	}
	if ctx.Err() != nil {
		err = errors.Join(context.Cause(ctx), err)
	}
	return err
}
