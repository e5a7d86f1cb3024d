# make help tells what there is.

GO       ?= go
# What the end-to-end tests play with and stand behind, and what the race detector needs.
PROGRAMS := curl ffmpeg ffprobe gst-launch-1.0 gcc haproxy nginx icecast2 cvlc chromium-headless-shell man zsh fish systemd-analyze promtool
ELEMENTS := playbin rtspsrc rtph264depay rtph264pay rtpmp4gdepay rtpmp4gpay h264parse avdec_h264 avdec_aac openh264enc avenc_aac qtdemux
FILES    := /usr/lib/nginx/modules/ngx_stream_module.so /usr/lib/*/girepository-1.0/GstRtspServer-1.0.typelib \
            /usr/lib/python3/dist-packages/gi
PACKAGES := curl ffmpeg gstreamer1.0-tools gstreamer1.0-plugins-base gstreamer1.0-plugins-good \
            gstreamer1.0-plugins-bad gstreamer1.0-libav gir1.2-gst-rtsp-server-1.0 python3-gi \
            haproxy nginx libnginx-mod-stream icecast2 vlc-bin vlc-plugin-base chromium-headless-shell gcc libc6-dev man-db zsh fish systemd prometheus
PLAYERS  := build/players/hls.min.js build/players/dash.all.min.js build/players/shaka-player.compiled.js
SOAK     ?= 10m
VERSION  ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)

# Everything is made by the Go that GO names, with the libraries that go.mod names.
export PATH := $(shell $(GO) env GOROOT 2>/dev/null)/bin:$(PATH)
export GOWORK := off
# All clones and worktrees share what was compiled. Only what has the race detector is linked with C: else all libraries would be
# compiled three times, since releases are not. Nobody debugs what is made here: to leave out what debuggers need saves a fifth.
export GOFLAGS := -trimpath -gcflags=all=-dwarf=false $(GOFLAGS)
export CGO_ENABLED := 0

.PHONY: help
help: ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-8s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## the binary, ./weir
	$(GO) build -trimpath -ldflags "-s -w -X main.version=$(VERSION)" -o weir ./cmd/weir

.PHONY: dist
dist: ## the files of a release, in dist/: binaries, deb and rpm packages, checksums
	GO="$(GO)" deploy/package/dist.sh "$(VERSION)"

.PHONY: demo
demo: ## the whole product on this machine, until Ctrl-C
	$(GO) run ./cmd/weir demo

# Tests mostly wait, for players and for made-up faults, so several run side by side. The end-to-end
# tests begin at once and run without the race detector, which doubles what they cost: make race has
# it for them as well. The linters read what the other tests are linked from.
test: RACE := -race
test: CGO := CGO_ENABLED=1
# No goroutine outlives its test, so the race detector need not wait a second for more at the end of each package.
TESTS := CGO_ENABLED=1 GORACE="atexit_sleep_ms=0 $$GORACE" $(GO) test -race -p 3 -vet=off -ldflags=-w -parallel 8
# The longest suites come first. Three packages with three tests each is what two cores can carry.
WHOLE := $(addprefix ./cmd/weir/e2e/,media browser multicast cluster failover cache node) ./cmd/weir ./deploy/... \
         ./cmd/weir/e2e/bench ./cmd/weir/internal/...
E2E_LIMIT := -p 3 -parallel 3
# Of the others these take longest. They begin first, so that none runs alone at the end.
LONG  := ./splitter ./cache
OTHERS = $$($(GO) list $(LONG) ./... | grep -vxF "$$($(GO) list $(WHOLE))")

.PHONY: test
test: deps lint ## everything that must hold: lint, unit, end-to-end with real players
	@GOGC=400 $(GO) list -export -test -deps $(WHOLE) >/dev/null # compiled first, as they take longest
	@echo "$(GO) test $(WHOLE) and, with -race, all others"; \
	export TEST_RETRY_LOG="$(CURDIR)/build/retries.log"; : >"$$TEST_RETRY_LOG"; \
	$(GO) test -vet=off -ldflags=-w $(E2E_LIMIT) -timeout 20m $(WHOLE) & whole=$$!; \
	$(TESTS) -timeout 20m $(OTHERS); rc=$$?; \
	wait $$whole || rc=1; \
	echo "retries: $$(wc -l <"$$TEST_RETRY_LOG")"; cat "$$TEST_RETRY_LOG"; exit $$rc

.PHONY: race
race: deps ## the tests of make test, all with the race detector
	$(TESTS) $(E2E_LIMIT) -timeout 30m $(WHOLE)
	$(TESTS) -timeout 30m $(OTHERS)

.PHONY: check
check: lint ## for the many times a day: test without players, browsers and namespaces
	$(GO) test -vet=off -p 4 -parallel 16 -timeout 5m -short ./...

# Tests with wall-clock limits run one at a time.
STRICT := $(GO) test -vet=off -p 1 -parallel 1 -timeout 60m

.PHONY: soak
soak: deps ## what takes long by its nature: viewers of all kinds for SOAK=10m, then origins, edges and gossip that die again and again
	$(GO) test -vet=off -timeout 0 -run '^TestSoak$$' ./cmd/weir/e2e/failover -args -soak $(SOAK)
	$(STRICT) ./cmd/weir/e2e/failover -args -strict -originkills 20
	$(STRICT) ./cmd/weir/e2e/cluster -args -strict -partition 12s
	$(STRICT) -run Crash ./cmd/weir/e2e/cache -args -strict -kills 20
	$(STRICT) -run 'Drain|Scrapes' ./cmd/weir/e2e/node -args -strict -scrapes 1000
	$(STRICT) -run 'OneSender|MulticastSource|Browsers|Survive|RelayPlayers' $(addprefix ./cmd/weir/e2e/,multicast browser media) -args -strict
	$(TESTS) -timeout 10m -run FailoverMany ./passthrough/relay -args -sessions 1000
	$(GO) test -vet=off -timeout 15m -run LongPlayback ./cmd/weir/e2e/browser -args -play 1m

# Without a cache, GOGC saves the linter a third of its CPU, and the compiler a twentieth.
lint packager: export GOGC := 400

.PHONY: lint
lint: ## gofmt, vet and staticcheck, and the types of the program on other systems
	@files=$$(gofmt -l $$(git ls-files --cached --others --exclude-standard '*.go')); test -z "$$files" || { echo "not gofmt'ed:"; echo "$$files"; exit 1; }
	@$(GO) build -C deploy/lint -buildvcs=false -o ../../build/ ./... # its name is that of its cache: no commit in it
	$(CGO) GOFLAGS="$$($(GO) env GOFLAGS) $(RACE)" build/lint ./...
	@cd deploy/lint && ../../build/lint ./... && cd ../package && ../../build/lint ./...
	build/systems

.PHONY: docs
docs: ## the pages of the manual that the program writes: flags, metrics, status codes
	$(GO) test -count 1 -run TestGeneratedPages ./cmd/weir -args -update

.PHONY: deps
deps: ## what the tests need: programs from Debian, where they are missing and may be installed, players for browsers, modules
	@$(MAKE) --no-print-directory --silent -j programs packager $(PLAYERS) # side by side: apt uses one core

.PHONY: programs
programs:
	@missing=; for p in $(PROGRAMS); do command -v $$p >/dev/null || missing="$$missing $$p"; done; \
	for e in $(ELEMENTS); do gst-inspect-1.0 --exists $$e 2>/dev/null || missing="$$missing $$e"; done; \
	for f in $(FILES); do test -e $$f || missing="$$missing $$f"; done; \
	test -z "$$missing" && exit 0; echo "missing:$$missing"; \
	if command -v apt-get >/dev/null && [ "$$(id -u)" = 0 ]; then \
		: RUNLEVEL keeps the proxies from being started; \
		apt-get update -q && RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends $(PACKAGES); \
	else echo "not root on Debian: install them yourself ($(PACKAGES));"; \
		echo "without gcc nothing can be tested, without the others real players are skipped"; fi

# player fetches one file of an npm package by its hash: package, file, SHA-256.
define player
	@command -v npm >/dev/null || { echo "no npm: no $(notdir $@), browsers are not tested"; exit 0; }; \
	tmp=$$(mktemp -d) && trap 'rm -rf "$$tmp"' EXIT && mkdir -p $(@D) && \
	{ npm pack --silent --pack-destination "$$tmp" $(1) >/dev/null || { echo "npm has no $(1): browsers are not tested"; exit 0; }; } && \
	tar -xzOf "$$tmp"/*.tgz package/dist/$(2) >"$$tmp/$(@F)" && \
	echo "$(3)  $$tmp/$(@F)" | sha256sum --check --quiet && mv "$$tmp/$(@F)" $@
endef
build/players/hls.min.js:
	$(call player,hls.js@1.7.4,hls.min.js,cfc70cc9e9fc63d071919e087670abc760c8fd1bc889b88588026e4d22193bbe)
build/players/dash.all.min.js:
	$(call player,dashjs@5.2.1,modern/umd/dash.all.min.js,3a22b1f4576ab294f41e56f156cec7972a5f83edda379416778293ff22d2eb49)
build/players/shaka-player.compiled.js:
	$(call player,shaka-player@5.2.12,shaka-player.compiled.js,b22dfdba631104c48a654cb623b08b0f79e2d52c83c0e9b4b7cff54730b55894)

# The tests make packages with nfpm, and get certificates from Pebble. Compiling them takes half a minute, once. While all
# modules arrive, Go's own packages are compiled. Should a module not come, what needs it says so.
.PHONY: packager
packager:
	@for from in "" "-C deploy/package" "-C deploy/lint" -modfile=deploy/pebble.mod; do $(GO) mod download $$from & done; \
	$(GO) list -export net/http >/dev/null; wait
	@$(GO) list -C deploy/package -export -deps . >/dev/null
	@$(GO) list -modfile=deploy/pebble.mod -export -deps github.com/letsencrypt/pebble/v2/cmd/pebble >/dev/null

.PHONY: bench
bench: ## the benchmarks; one for each promise of speed
	$(GO) test -run '^$$' -bench . -benchmem ./...

.PHONY: fuzz
fuzz: ## every fuzz target for ten seconds
	@for pkg in $$($(GO) list ./...); do \
		for f in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz'); do \
			echo "$$pkg $$f"; $(GO) test -run '^$$' -fuzz "^$$f\$$" -fuzztime 10s $$pkg || exit 1; done; done
