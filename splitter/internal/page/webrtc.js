// A client of WHEP and WHIP, for the player and the publish page.

// A WebRTCSession is one peer connection to the edge. connected resolves to true when it is up, and ended resolves
// when it is lost or closed.
class WebRTCSession {
	// probe is the response to a GET of the endpoint, whose Link header names the ICE servers.
	constructor(probe) {
		const links = /<([^>]+)>; rel="ice-server"(?:; username=("(?:\\.|[^"])*"); credential=("(?:\\.|[^"])*"))?/g;
		const iceServers = [...(probe.headers.get('Link') || '').matchAll(links)].map(([, urls, user, password]) =>
			user ? { urls, username: JSON.parse(user), credential: JSON.parse(password) } : { urls });
		this.peer = new RTCPeerConnection({ iceServers, bundlePolicy: 'max-bundle' });
		this.ended = new Promise(done => { this.end = done; });
		this.close = this.close.bind(this);
		this.connected = new Promise(done => {
			this.peer.onconnectionstatechange = () => {
				if (this.peer.connectionState === 'connected') done(true);
				if (/failed|closed/.test(this.peer.connectionState)) this.close();
			};
		});
		addEventListener('pagehide', this.close);
	}

	// connect sends the offer, and returns the response. The offer needs no candidates, since the edge is ICE-lite. A
	// refusal is thrown as an error with a message for the user, the status and the body.
	async connect(url) {
		const offer = await this.peer.createOffer();
		offer.sdp = offer.sdp.replace(/useinbandfec=1/g, '$&;stereo=1'); // or Chromium mixes Opus down to mono
		const [response] = await Promise.all([
			fetch(url, { method: 'POST', headers: { 'Content-Type': 'application/sdp' }, body: offer.sdp })
				.catch(() => { throw new Error(noResponse); }),
			this.peer.setLocalDescription(offer),
		]);
		const sdp = await response.text();
		const { ok, status } = response;
		if (!ok) throw Object.assign(new Error(explain(status, sdp)), { status, body: sdp });
		this.url = response.headers.get('Location').split('/').pop(); // next to the endpoint, below any proxy's prefix
		if (this.isClosed) this.close();
		await this.peer.setRemoteDescription({ type: 'answer', sdp });
		const dtls = this.peer.getTransceivers()[0]?.sender.transport;
		if (dtls) dtls.onstatechange = () => /failed|closed/.test(dtls.state) && this.close();
		return response;
	}

	// endWhenGone closes the session when isStalled reports true and the edge has lost it, as in a restart. The browser
	// would take up to 30 s to notice. Behind a load balancer without affinity, the session's URL proves nothing.
	async endWhenGone(isStalled) {
		const ask = () => fetch(this.url, { cache: 'no-store', signal: AbortSignal.timeout?.(1500) })
			.then(response => response.status === 204, err => err.name !== 'TypeError');
		const mayAsk = this.url && await ask();
		for (; !this.isClosed; await pause(1000)) {
			if (!isStalled()) continue;
			if (this.peer.connectionState === 'disconnected' || mayAsk && !await ask()) this.close();
		}
	}

	// receivers returns those that the answer has accepted.
	receivers() {
		return this.peer.getTransceivers().filter(t => t.currentDirection === 'recvonly').map(t => t.receiver);
	}

	// types returns the MIME types of the tracks that the edge sends.
	types() {
		const formats = this.peer.remoteDescription.sdp.matchAll(/^a=msid:\S+ (\w+)[^]*?^a=rtpmap:\d+ (\w+)/gm);
		return [...formats].map(([, kind, encoding]) => `${kind}/${encoding}`);
	}

	// progress returns the frames that have been decoded, or the packets of an audio stream, with the statistics of
	// that track, and the bytes of all.
	async progress() {
		const kind = this.receivers().some(r => r.track.kind === 'video') ? 'video' : 'audio';
		const tracks = await this.stats('inbound-rtp'), track = tracks.find(t => t.kind === kind) || {};
		const bytes = tracks.reduce((sum, t) => sum + t.bytesReceived, 0);
		const frames = kind === 'video' ? track.framesDecoded : track.packetsReceived;
		return { at: performance.now(), frames: frames || 0, track, bytes };
	}

	// stats returns the entries of getStats that have a type.
	async stats(type) {
		const all = await Promise.race([this.peer.getStats(), this.ended]).catch(() => null); // it may be closed
		return [...all?.values() ?? []].filter(entry => entry.type === type);
	}

	close() {
		this.isClosed = true;
		removeEventListener('pagehide', this.close);
		if (this.url) fetch(this.url, { method: 'DELETE', keepalive: true }).catch(() => {}); // it times out otherwise
		this.url = null;
		this.peer.close();
		this.end();
	}
}
