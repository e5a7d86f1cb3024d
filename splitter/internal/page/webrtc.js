// A client of WHEP and WHIP, for the player and the publish page.

// A WebRTCSession is one peer connection to the edge. ended resolves when it is lost or closed.
class WebRTCSession {
	// probe is the response to a GET of the endpoint, whose Link header names the ICE servers.
	constructor(probe) {
		const links = /<([^>]+)>; rel="ice-server"(?:; username=("(?:\\.|[^"])*"); credential=("(?:\\.|[^"])*"))?/g;
		const iceServers = [...(probe.headers.get('Link') || '').matchAll(links)].map(([, urls, user, password]) =>
			user ? { urls, username: JSON.parse(user), credential: JSON.parse(password) } : { urls });
		this.peer = new RTCPeerConnection({ iceServers, bundlePolicy: 'max-bundle' });
		this.ended = new Promise(done => { this.end = done; });
		this.peer.onconnectionstatechange = () => /failed|closed/.test(this.peer.connectionState) && this.end();
		this.close = this.close.bind(this);
		addEventListener('pagehide', this.close);
	}

	// connect sends the offer, and returns the response. The offer needs no candidates, since the edge is ICE-lite. A
	// refusal is thrown as an error with a message for the user, and the status.
	async connect(url) {
		const offer = await this.peer.createOffer();
		offer.sdp = offer.sdp.replace(/useinbandfec=1/g, '$&;stereo=1'); // or Chromium mixes Opus down to mono
		const [response] = await Promise.all([
			fetch(url, { method: 'POST', headers: { 'Content-Type': 'application/sdp' }, body: offer.sdp })
				.catch(() => { throw new Error(noResponse); }),
			this.peer.setLocalDescription(offer),
		]);
		const sdp = await response.text();
		if (!response.ok) throw Object.assign(new Error(explain(response.status, sdp)), { status: response.status });
		this.url = response.headers.get('Location').split('/').pop(); // next to the endpoint, below any proxy's prefix
		if (this.isClosed) this.close();
		await this.peer.setRemoteDescription({ type: 'answer', sdp });
		const dtls = this.peer.getTransceivers()[0]?.sender.transport;
		if (dtls) dtls.onstatechange = () => /failed|closed/.test(dtls.state) && this.end();
		return response;
	}

	// stats returns the entries of getStats that have a type.
	async stats(type) {
		return [...(await this.peer.getStats()).values()].filter(entry => entry.type === type);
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
