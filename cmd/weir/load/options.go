// Package load views a URL many times over, and reports what the viewers saw: weir load without its command line.
// Viewers over RTSP decode nothing; those over HTTP fetch a playlist's segments as a player would, or any file. A
// process has room for 50,000 of them.
package load

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"strings"
	"time"

	"weir/proxy/rtspclient"
)

// maxViewers is the most viewers of one load: a process has no more ports.
const maxViewers = 50_000

// Options are what a load is asked for. Flags makes them, and Validate completes them.
type Options struct {
	address         string   // as it was given
	url             *url.URL // the same, once Validate has read it
	transport       string
	viewers         int
	stall           int // so many of the viewers stop reading
	Length          time.Duration
	arrivalInterval time.Duration
	insecure        bool
}

// Flags declares what a load can be told.
func Flags(fs *flag.FlagSet) *Options {
	l := &Options{}
	fs.StringVar(&l.address, "url", "", "what to view: an rtsp:// or rtsps:// `URL` of a stream, or one of http:// or https://: a playlist of HLS, or any file")
	fs.IntVar(&l.viewers, "viewers", 1, "how many `viewers` at once, each with connections of its own")
	fs.StringVar(&l.transport, "transport", "tcp", "how media comes over RTSP: `tcp|udp`; over udp a machine that is too busy loses packets by itself")
	fs.DurationVar(&l.Length, "for", 30*time.Second, "how long, from the first viewer on; rates over RTSP are those of the second half, when the starts are over")
	fs.DurationVar(&l.arrivalInterval, "every", 5*time.Millisecond, "time between two arrivals; 0 is all at once, which no audience does")
	fs.IntVar(&l.stall, "stall", 0, "how many of the `viewers` take nothing more from their first packet on, to see what that does to the others (RTSP over tcp)")
	fs.BoolVar(&l.insecure, "insecure", false, "take any certificate of the server for good")
	return l
}

// Validate reports all mistakes together.
func (l *Options) Validate() error { return errors.Join(l.setURL(l.address), l.check()) }

// setURL's errors do not repeat the URL: there may be credentials in it.
func (l *Options) setURL(s string) (err error) {
	if s == "" {
		return errors.New("say -url: what is to be viewed")
	}
	l.url, err = url.Parse(s)
	if bad, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("-url: %w", bad.Err)
	}
	switch l.url.Scheme {
	case "rtsp", "rtsps", "http", "https":
	default:
		return errors.New("-url: must be a URL of rtsp, rtsps, http or https")
	}
	if l.url.Hostname() == "" {
		return errors.New("-url: names no server")
	}
	return nil
}

// check looks at all but the URL itself.
func (l *Options) check() error {
	var errs []error
	f := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	f(l.viewers >= 1 && l.viewers <= maxViewers, "-viewers %d: must be 1 to %d", l.viewers, maxViewers)
	f(l.transport == "tcp" || l.transport == "udp", "-transport %q: must be tcp or udp", l.transport)
	f(l.Length > 0, "-for %v: must be more than 0", l.Length)
	f(l.arrivalInterval >= 0, "-every %v: must not be negative", l.arrivalInterval)
	// Or the second half would tell of starts.
	f(l.arrivalInterval <= l.Length/2/time.Duration(max(l.viewers-1, 1)), "-for %v: must be twice as long as %d viewers take to come, %v apart", l.Length, l.viewers, l.arrivalInterval)
	f(l.stall >= 0 && l.stall <= l.viewers, "-stall %d: must be 0 to -viewers", l.stall)
	if l.url != nil {
		f(l.url.Scheme == "rtsp" || l.transport != "udp", "-transport udp: only rtsp:// has it")
		f(l.isRTSP() && l.transport != "udp" || l.stall == 0, "-stall %d: only RTSP over tcp has it", l.stall)
	}
	return errors.Join(errs...)
}

func (l *Options) isRTSP() bool { return strings.HasPrefix(l.url.Scheme, "rtsp") }

// seat makes the n-th viewer.
func (l *Options) newClient(n int) client {
	tlsConfig := &tls.Config{InsecureSkipVerify: l.insecure}
	if l.isRTSP() {
		s := &rtspClient{stall: n < l.stall, o: rtspclient.Options{URL: l.url.String(), Transport: l.transport, UserAgent: userAgent, TLS: tlsConfig}}
		if s.stall {
			s.o.Timeout = requestTimeout + l.Length // it reads no answers either, and shall not leave for that
		}
		return s
	}
	return newHTTPClient(l.url, tlsConfig, maxLatencySamples/l.viewers)
}
