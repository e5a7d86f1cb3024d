package ctl

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"time"

	"weir/cache/purge"
	"weir/cmd/weir/internal/cli"
	"weir/proxy/server/admin"
)

const (
	// purgeTimeout limits one request. The edge may have to scan its whole cache.
	purgeTimeout = time.Minute
	// The admin API accepts 1000 URLs and 64 KiB per request, and JSON escaping can double a URL's size.
	maxBatchURLs, maxBatchBytes = 1000, 24 << 10
)

// A purgeCommand is one run of weir purge.
type purgeCommand struct {
	request purge.Request
	urls    []string
	client  *adminClient
}

// PurgeCommand runs weir purge, which removes objects from the cache of an edge and its cluster.
func PurgeCommand(ctx context.Context, in cli.CommandInvocation) error {
	p := &purgeCommand{}
	if err := p.parse(in); err != nil {
		return err
	}
	ctx, stop := cli.CancelOnSignal(ctx, in.Signals)
	defer stop()
	n, err := p.purgeAll(ctx)
	if err != nil {
		return err
	}
	what := "purged"
	if p.request.Soft {
		what = "marked for revalidation"
	}
	fmt.Fprintf(in.Stdout, "%s %s\n", cli.Plural(n, "object"), what)
	if n == 0 && len(p.urls) > 0 {
		fmt.Fprintln(in.Stderr,
			"weir: no cached object has that URL, and * is not a wildcard; to purge below a path, use -prefix /live/")
	}
	return nil
}

func (p *purgeCommand) parse(in cli.CommandInvocation) (err error) {
	fs := flag.NewFlagSet("weir purge", flag.ContinueOnError)
	p.client = &adminClient{admin.ClientFlags(fs), purgeTimeout}
	fs.BoolVar(&p.request.Soft, "soft", false,
		"keep the objects, but revalidate them with the origin before their next use")
	fs.StringVar(&p.request.Prefix, "prefix", "",
		"purge every object whose path starts with this `path`, such as /live/; / purges everything")
	fs.StringVar(&p.request.Tag, "tag", "",
		"purge every object with this `tag` in its Surrogate-Key or Cache-Tag header")
	err = cli.ParseCommand(fs, in, "[flags] -prefix PATH | -tag TAG | URL...",
		"Removes objects from the cache of a running edge, and of the other edges in its cluster.\n"+
			"A URL is a path such as /vod/a.mp4, or a full URL, whose host and scheme are ignored.")
	if err != nil {
		return err
	}
	kinds := 0
	for _, given := range []bool{p.request.Prefix != "", p.request.Tag != "", fs.NArg() > 0} {
		if given {
			kinds++
		}
	}
	if kinds != 1 {
		return fmt.Errorf("specify exactly one of URLs, -prefix and -tag (%w)", cli.ErrUsage)
	}
	p.urls = fs.Args()
	return nil
}

// purgeAll sends as many requests as the URLs need, and returns the number of purged objects.
func (p *purgeCommand) purgeAll(ctx context.Context) (n int, err error) {
	for first, rest := true, p.urls; first || len(rest) > 0; first = false {
		p.request.URLs, rest = nextBatch(rest)
		var result struct{ Purged *int }
		err := p.client.do(ctx, adminRequest{method: http.MethodPost, path: "api/v1/cache/purge", body: p.request,
			notFound: "this node has no cache: is -admin right?"}, &result)
		if err != nil {
			return n, err
		}
		if result.Purged == nil {
			return n, errUnexpectedResponse
		}
		n += *result.Purged
	}
	return n, nil
}

// nextBatch splits off the URLs that fit in one request, at least one.
func nextBatch(urls []string) (now, later []string) {
	size := 0
	for i, u := range urls {
		if size += len(u); i > 0 && (i == maxBatchURLs || size > maxBatchBytes) {
			return urls[:i], urls[i:]
		}
	}
	return urls, nil
}
