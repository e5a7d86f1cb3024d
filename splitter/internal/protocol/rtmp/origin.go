package rtmp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"

	"weir/proxy"
	"weir/splitter/internal/live"
)

var errUnpublished = &live.SourceError{
	Reason: proxy.OriginDown, IsStreamOnly: true, Err: errors.New("the stream has ended at the origin"),
}

// errFile refuses a file, which a shared pull would loop, and which later viewers would join in the middle.
var errFile = notFound(errors.New("the origin plays a file, and VOD over RTMP is not supported; serve it with -vod"))

// openAtOrigin is Open for an -origin, which is healthy even if it lacks the stream. Few servers say that they do:
// nginx-rtmp and SRS stay silent, MediaMTX disconnects, and an SRS cluster redirects.
func openAtOrigin(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	if err := o.Credential.Key().CheckRTMP(); err != nil {
		return nil, notFound(err)
	}
	waiting, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	from := originEndpoint(l)
	from.onHandshake = o.OnHandshake
	s, err := requestStream(waiting, l, from, o)
	if err != nil {
		return nil, originError(l, err)
	}
	if o.TracksTimeout > 0 {
		waiting = ctx
	}
	tags := s.stream.Tags.(*mediaReader)
	stop := context.AfterFunc(waiting, s.abort)
	err = tags.awaitStream()
	if !stop() {
		return nil, notFound(live.ErrNotSent)
	}
	if errors.Is(err, errFile) && o.Log != nil { // the search for another origin keeps only the verdict
		o.Log.Warn(errFile.Error())
	}
	if err != nil {
		s.Close()
		return nil, originError(l, cause(ctx, err))
	}
	tags.endsAtEOF = true
	o.OnFound()
	if o.IsCheck { // its tracks would take a whole GOP
		return s, nil
	}
	if o.TracksTimeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, o.TracksTimeout)
		defer cancel()
	}
	return s.open(ctx)
}

func notFound(err error) error {
	return &live.SourceError{Reason: proxy.NotFound, IsStreamOnly: true, Err: err}
}

// originError classifies an error that precedes the first sign of the stream.
func originError(l *proxy.Link, err error) error {
	if rejected, ok := errors.AsType[*statusError](err); ok {
		if tcURL, ok := rejected.redirect(); ok {
			return redirectError(l, tcURL)
		}
	}
	_, isReset := errors.AsType[*net.OpError](err)
	isClosed := isReset || errors.Is(err, io.EOF)
	if isClosed && !errors.Is(err, live.ErrHandshake) {
		return notFound(err)
	}
	return err
}

// redirectError returns the error that sends a pull to the same stream in the application tcURL.
func redirectError(l *proxy.Link, tcURL string) error {
	to, err := l.URL.Parse(tcURL)
	if err != nil || len(tcURL) > maxURL {
		return live.BadSourcef("the server redirects to an invalid URL")
	}
	name, _, _ := strings.Cut(originEndpoint(l).key, "?")
	app := strings.TrimSuffix(strings.Trim(to.Path, "/"), "/"+name) // some servers name the stream too
	return &live.SourceError{
		Reason: proxy.OriginBad, IsStreamOnly: true, Err: fmt.Errorf("the origin redirects to %.100q", to.Host),
		Location: &url.URL{Host: to.Host, Path: "/" + app + "/" + name, RawQuery: l.URL.RawQuery},
	}
}
