package main

import (
	"flag"
	"net/http"

	"weir/proxy"
)

func blockFlags(*flag.FlagSet) proxy.ModeBuilder {
	return func(env proxy.Env) (proxy.Mode, error) { return &block{base{env.Next}}, nil }
}

type block struct{ base }

func (b *block) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.UserAgent() == "BadBot" {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	b.Handler.ServeHTTP(w, r)
}

func (b *block) Hit(r *proxy.FastRequest) *proxy.FastResponse {
	if r.Viewer.UserAgent == "BadBot" {
		return nil // ServeHTTP gets it
	}
	return r.OfferTo(b.Handler.(proxy.FastHandler))
}

func (b *block) ExtendedHandler() proxy.FastHandler { return b } // for HTTP/2 and ranges
