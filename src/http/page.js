// The page of /status renews itself: it is asked for again, and what differs is changed in place, so
// that bars move and a reader keeps the place.  Without this script it is loaded anew.
'use strict';

const interval = 2000;
let answeredAt = new Date();

/**
 * Returns what identifies an element among its siblings when its content has changed.
 * @param {Element} element
 * @returns {string}
 */
function keyOf(element) {
	return [element.tagName, element.getAttribute('data-key'), element.getAttribute('aria-labelledby')].join();
}

/**
 * Pairs each fresh child with an old one, preferably an equal one, and removes the other old ones.
 * @param {Element} old
 * @param {Element} fresh
 * @returns {Map<Node, Element>}
 */
function pairChildren(old, fresh) {
	const unpaired = Array.from(old.children);
	/** @type {Map<Node, Element>} */
	const pairs = new Map();
	for (const exactly of [true, false]) {
		for (const child of Array.from(fresh.children).filter((one) => !pairs.has(one))) {
			const i = unpaired.findIndex((one) => (exactly ? one.isEqualNode(child) : keyOf(one) === keyOf(child)));
			if (i >= 0) pairs.set(child, unpaired.splice(i, 1)[0]);
		}
	}
	for (const child of unpaired) child.remove();
	return pairs;
}

/**
 * Returns true if the element contains the focus or a part of the selection.
 * @param {Element} element
 * @returns {boolean}
 */
function isInUse(element) {
	return element.contains(document.activeElement) || getSelection()?.containsNode(element, true) === true;
}

/**
 * Makes one element like another.  Moving a child would end its selection and its focus, so its
 * siblings are moved instead.
 * @param {Element} old
 * @param {Element} fresh
 * @returns {void}
 */
function renew(old, fresh) {
	for (const name of fresh.getAttributeNames()) {
		const value = fresh.getAttribute(name) ?? '';
		if (old.getAttribute(name) !== value) old.setAttribute(name, value);
	}
	for (const name of old.getAttributeNames()) {
		if (!fresh.hasAttribute(name) && name !== 'open') old.removeAttribute(name);
	}
	const pairs = pairChildren(old, fresh);
	const nodes = Array.from(fresh.childNodes);
	nodes.forEach((node, i) => {
		const kept = pairs.get(node);
		while (kept && old.childNodes[i] !== kept && (old.childNodes[i] instanceof Text || isInUse(kept))) {
			old.childNodes[i].remove();
		}
		const present = old.childNodes[i] ?? null;
		if (node instanceof Text && present instanceof Text) {
			if (present.data !== node.data) present.data = node.data;
		} else if (present !== kept) old.insertBefore(kept ?? node, present);
		if (kept && node instanceof Element) renew(kept, node);
	});
	while (old.childNodes.length > nodes.length) old.lastChild?.remove();
}

/**
 * Replaces the verdict in the banner and the title, because it is no longer known.
 * @param {Element} main
 * @returns {void}
 */
function showSilence(main) {
	const headline = `No answer from ${location.host} since ${answeredAt.toISOString().slice(0, 19).replace('T', ' ')} UTC`;
	const heading = main.querySelector('h1');
	if (heading && heading.textContent !== headline) heading.textContent = headline;
	main.className = 'silent';
	document.title = `${headline} - pg_quorum`;
}

/**
 * Requests the page again and again, also in a background tab, whose title stays visible.
 * @returns {Promise<void>}
 */
async function go() {
	const main = document.querySelector('main');
	if (!main) return;
	try {
		const answer = await fetch(location.pathname, { cache: 'no-store', signal: AbortSignal.timeout(5000) });
		const fresh = new DOMParser().parseFromString(await answer.text(), 'text/html');
		const next = fresh.querySelector('main');
		if (!answer.ok || !next) throw new Error(answer.statusText);
		renew(main, next);
		document.title = fresh.title;
		answeredAt = new Date();
	} catch {
		showSilence(main);
	}
	setTimeout(go, interval);
}

setTimeout(go, interval);
