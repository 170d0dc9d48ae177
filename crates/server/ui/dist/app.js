// node_modules/preact/dist/preact.mjs
var n, t$1, i$1, f$2, u$1, o$2, e$1, l$1, c$1, a$2, h$1 = Symbol.for("pv"), p$1 = {}, y$1 = [], v$1 = /^m(i|n|o|s|text|space)$/, w = Array.isArray, d$1 = y$1.slice, _$1 = Object.assign;
function g$1(n) {
	n && n.parentNode && n.remove();
}
function m$1(r, i, f, u, o) {
	var e = {
		type: r,
		props: i,
		key: f,
		ref: u,
		__k: null,
		__: null,
		__b: 0,
		__e: null,
		__c: null,
		constructor: h$1,
		__v: o || ++t$1,
		__i: -1,
		__u: 0
	};
	return !o && n.vnode && n.vnode(e), e;
}
function $(n) {
	return n.children;
}
function x$1(n, t) {
	this.props = n, this.context = t, this.__g = 0;
}
function S(n, t) {
	if (null != t) {
		for (var r; t < n.__k.length; t++) if ((r = n.__k[t]) && r.__e) return r.__e;
		if ("function" != typeof n.type || n.props.__P) return null;
	}
	return n.__ && S(n.__, n.__i + 1);
}
function C$1(t) {
	(8 & t.__g || (t.__g |= 8, i$1.push(t), u$1++)) && f$2 == n.debounceRendering || ((f$2 = n.debounceRendering) || queueMicrotask)(j);
}
function j() {
	try {
		for (var t, r, e, l, c, a, s, p = 1; i$1.length;) if (n.__k && n.__k(), i$1.length > p && i$1.sort(o$2), t = i$1.shift(), p = i$1.length, t && 8 & t.__g && (c = t.__P) && (l = (r = t.__v).__e, a = [], s = [], (e = _$1({ constructor: h$1 }, r)).__v = r.__v + 1, n.vnode && n.vnode(e), N(c, e, r, t.__n, c.namespaceURI, 32 & r.__u ? [l] : null, a, l || S(r), 32 & r.__u, s), e.__v = r.__v, e.__.__k[e.__i] = e, B$1(a, e, s), r.__ = r.__e = null, e.__e != l)) for (; (e = e.__) && e.__c && !e.props.__P;) e.__e = null, e.__k.some(function(n) {
			return n && (e.__e = n.__e);
		});
	} finally {
		(u$1 = i$1.length) && (f$2 || queueMicrotask)(j);
	}
}
function L(n, t, r, i, f, u, o, e, l, c, a) {
	var s, h, v, d, _, g, k, b = i.__k || y$1;
	for (w(t) || (t = [t]), l = H(r, t, b, l, g = t.length), s = 0; s < g; s++) null != (v = r.__k[s]) && (h = ~v.__i && b[v.__i] || p$1, v.__i = s, k = N(n, v, h, f, u, o, e, l, c, a), d = v.__e, (h.ref != v.ref || 8 & h.__u) && (h.ref && E(h.ref, null, v, h), v.ref && a.push(v.ref, v.__c || d, v)), _ = _ || d, !(4 & v.__u) || v.__v && l && l == h.__e && "function" == typeof v.type ? "function" == typeof v.type && void 0 !== k ? l = k : d && (l = d.nextSibling) : l = I(v, l, n, !h.__v), h.__ && (h.__ = h.__e = null), v.__u &= -21);
	return r.__e = _, l;
}
function H(n, t, r, i, f) {
	var u, o, e, l, c, a, s, p, y, v = r.length, d = v, _ = 0, g = 0, k = n.__k = Array(f);
	for (u = 0; u < f; u++) null != (o = t[u]) && "boolean" != typeof o && "function" != typeof o ? ("object" != typeof o || o.constructor === String ? o = k[u] = m$1(null, o) : w(o) ? o = k[u] = m$1($, { children: o }) : o.constructor === h$1 && o.__b ? o = k[u] = m$1(o.type, o.props, o.key, o.ref, o.__v) : k[u] = o, l = u + _, o.__ = n, o.__b = n.__b + 1, e = null, ~(c = o.__i = A$1(o, r, l, d)) && (d--, (e = r[c]) && (e.__u |= 2)), e && e.__v ? (o.__u |= 16, c == l - 1 ? _-- : c == l + 1 ? _++ : c != l && (c > l ? _-- : _++, g = 1)) : (~c || (f > v ? _-- : f < v && _++), "function" != typeof o.type && (o.__u |= 4))) : k[u] = null;
	if (g) {
		for (a = [], s = [], u = 0; u < f; u++) if ((o = k[u]) && 16 & o.__u) {
			for (_ = 0, p = a.length; _ < p;) a[y = _ + p >> 1] < o.__i ? _ = y + 1 : p = y;
			a[_] = o.__i, s[u] = _ + 1;
		}
		for (_ = a.length; u--;) s[u] && (s[u] == _ ? _-- : k[u].__u |= 4);
	}
	if (d) for (u = 0; u < v; u++) !(e = r[u]) || 2 & e.__u || (e.__e == i && (i = S(e)), F$1(e, e));
	return i;
}
function I(n, t, r, i) {
	var f, u, o, e, l;
	if ("function" == typeof n.type) {
		if (n.props.__P) return t;
		if (f = n.__k) for (u = 0; u < f.length; u++) (o = f[u]) && (o.__ = n, t = I(o, t, r, !1));
		return t;
	}
	for (t && !t.parentNode && (t = S(n)) && !t.parentNode && (t = null), e = n.__e, l = t; l && 8 == l.nodeType;) l = l.nextSibling;
	for (e != l && (!i && r.moveBefore && e.parentNode ? r.moveBefore(e, t) : r.insertBefore(e, t || null)), t = e; (t = t && t.nextSibling) && 8 == t.nodeType && !t.data.startsWith("$s"););
	return t;
}
function A$1(n, t, r, i) {
	var f, u = n.key, o = n.type, e = t[r], l = e && !(2 & e.__u);
	if (null === e && null == u || l && u == e.key && o == e.type) return r;
	if (i > (l ? 1 : 0)) {
		for (f = r - 1; f >= 0; f--) if ((e = t[f]) && !(2 & e.__u) && u == e.key && o == e.type) return f;
		for (f = r + 1; f < t.length; f++) if ((e = t[f]) && !(2 & e.__u) && u == e.key && o == e.type) return f;
	}
	return -1;
}
function O$1(n, t, r) {
	r ??= "", "-" == t[0] ? n.setProperty(t, r) : n[t] = r;
}
function P$1(n, t, r, i, f) {
	var u, o;
	if ("style" == t) if ("string" == typeof r) n.style.cssText = r;
	else {
		if ("string" == typeof i && (n.style.cssText = i = ""), i) for (t in i) r && t in r || O$1(n.style, t);
		if (r) for (t in r) i && r[t] === i[t] || O$1(n.style, t, r[t]);
	}
	else if ("o" == t[0] && "n" == t[1]) "function" != typeof r && (r = null), (n.__e || (n.__e = {}))[t] = r, r && "function" == typeof i || (o = a$2[t] || (a$2[t] = T(t)), (n.__a || (n.__a = {}))[t] = c$1, u = t != (t = t.replace(l$1, "$1")), (t = t.slice(2))[0] < "a" && (t = t.toLowerCase()), r ? n.addEventListener(t, o, u) : n.removeEventListener(t, o, u));
	else {
		if ("http://www.w3.org/2000/svg" == f) t = t.replace(/xlink(H|:h)/, "h").replace(/sName$/, "s");
		else if ("width" != t && "height" != t && "href" != t && "list" != t && "form" != t && "tabIndex" != t && "download" != t && "rowSpan" != t && "colSpan" != t && "role" != t && "popover" != t && t in n) try {
			n[t] = null == r ? "" : r;
			return;
		} catch (n) {}
		if ("function" == typeof r) return;
		null == r || !1 === r && "-" != t[4] ? n.removeAttribute(t) : n.setAttribute(t, "popover" == t && 1 == r ? "" : r);
	}
}
function T(t) {
	return function(r) {
		var i = this.__e;
		if (i) {
			if (i = i[t], null == r[e$1]) r[e$1] = c$1++;
			else if (r[e$1] < this.__a[t]) return;
			return i(n.event ? n.event(r) : r);
		}
	};
}
function N(t, r, i, f, u, o, e, l, c, a) {
	var s, p, v, w, d, k, b, m, M, C, j, H, I, q, A, O, P, T, N = r.type;
	if (r.constructor !== h$1) return null;
	128 & i.__u && (c = 32 & i.__u, s = i.__c.__z) && (r.__u |= c, p = o = [], 8 == s.nodeType ? l = V(s, o) : o.push(s), l = o[0] || l), (s = n.__b) && s(r);
	n: if ("function" == typeof N) {
		v = e.length;
		try {
			if (m = r.props, M = (s = N.prototype) && s.render, C = (s = N.contextType) && f[s.__c], j = s ? C ? C.props.value : s.__ : f, (w = i.__c) ? (r.__c = w, 2 & w.__g && (w.__g |= 1)) : (M ? r.__c = w = new N(m, j) : (r.__c = w = new x$1(m, j), w.constructor = N, w.render = G), C && C.sub(w), w.state || (w.state = {}), w.__n = f, w.__g |= 8, w.__h = [], w.__k = []), M && (w.__s || (w.__s = w.state), N.getDerivedStateFromProps && (w.__s == w.state && (w.__s = _$1({}, w.__s)), _$1(w.__s, N.getDerivedStateFromProps(m, w.__s)))), d = w.props, k = w.state, w.__v = r, i.__c) {
				if (m !== d && M && !N.getDerivedStateFromProps && w.componentWillReceiveProps && w.componentWillReceiveProps(m, j), r.__v == i.__v && !(8 & w.__g) || !(4 & w.__g) && w.shouldComponentUpdate && !1 === w.shouldComponentUpdate(m, w.__s, j)) {
					r.__v != i.__v && (w.props = m, w.state = w.__s, w.__g &= -9), r.__e = i.__e, r.__k = i.__k, r.__k.some(function(n) {
						n && (n.__ = r);
					}), y$1.push.apply(w.__h, w.__k), w.__k = [], w.__h.length && e.push(w), l = S(i);
					break n;
				}
				w.componentWillUpdate && w.componentWillUpdate(m, w.__s, j), M && w.componentDidUpdate && w.__h.push(function() {
					w.componentDidUpdate(d, k, b);
				});
			} else M && !N.getDerivedStateFromProps && w.componentWillMount && w.componentWillMount(), M && w.componentDidMount && w.__h.push(w.componentDidMount);
			w.context = j, w.props = m, w.__P = t, w.__g &= -5, H = n.__r, I = M ? 1 : 25;
			do
				w.__g &= -9, H && H(r), s = w.render(w.props, w.state = w.__s, w.context);
			while (8 & w.__g && --I);
			M && (y$1.push.apply(w.__h, w.__k), w.__k = []), w.state = w.__s, w.getChildContext && (f = _$1({}, f, w.getChildContext())), M && i.__c && w.getSnapshotBeforeUpdate && (b = w.getSnapshotBeforeUpdate(d, k)), q = s && s.type === $ && null == s.key ? s.props.children : s, m.__P && (s = l, u = (t = m.__P).namespaceURI, c = o = null, i.props && i.props.__P != t && (i.__k.some(function(n) {
				n && F$1(n, n);
			}), i.__k = null), l = i.__k && S(i, 0)), l = L(t, q, r, i, f, u, o, e, l, c, a), m.__P && (r.__e = null, l = s), r.__u &= -161, p && p.some(g$1), w.__h.length && e.push(w), 1 & w.__g && (w.__g &= -4);
		} catch (t) {
			if (e.length = v, r.__v = null, c || o) if (t && t.then) {
				if (r.__u |= 128 | c, o) {
					for (~(P = o.indexOf(l || void 0)) || (P = o.length); (T = o[P - 1]) && 8 == T.nodeType;) P--;
					for (; P < o.length; P++) if (T = o[P]) if (o[P] = null, A) {
						if (T == O) break;
					} else {
						if (8 != T.nodeType) break;
						T.data.startsWith("$s") && (O = V(A = T));
					}
				}
				if (!A) {
					for (; l && 8 == l.nodeType && l.nextSibling;) l = l.nextSibling;
					A = l;
				}
				(s = V(A = r.__c.__z || (r.__c.__z = A))) ? (r.__e = A, l = s) : r.__e = l, l = l && l.nextSibling;
			} else o && o.some(g$1);
			else r.__e = i.__e;
			r.__k || (r.__k = i.__k || []), r.__k.some(function(n) {
				n && (n.__ = r);
			}), t && t.then || z$1(r), (s = i.__c) && s.__v != r && ((r.__c = s).__v = r), n.__e(t, r, i);
		}
	} else l = r.__e = D$1(i.__e, r, i, f, u, o, e, c, a, t);
	return (s = n.diffed) && s(r), l;
}
function V(n, t) {
	if (n && 8 == n.nodeType && n.data.startsWith("$s")) for (var r = 1; n = n.nextSibling;) {
		if (8 == n.nodeType) {
			if (n.data.startsWith("$s")) r++;
			else if (n.data.startsWith("/$s") && !--r) return n;
		}
		t && t.push(n);
	}
}
function z$1(n) {
	n && (n.__c && (n.__c.__g |= 4), n.__k && n.__k.some(z$1));
}
function B$1(t, r, i) {
	for (var f = 0; f < i.length;) E(i[f++], i[f++], i[f++]);
	n.__c && n.__c(r, t), t.some(function(r) {
		try {
			t = r.__h, r.__h = [], t.some(function(n) {
				n.call(r);
			});
		} catch (t) {
			n.__e(t, r.__v);
		}
	});
}
function D$1(t, r, i, f, u, o, e, l, c, a) {
	var s, h, y, w, _, k, b, m, M = i.props || p$1, $ = r.props, x = r.type;
	if ("svg" == x ? u = "http://www.w3.org/2000/svg" : "math" == x ? u = "http://www.w3.org/1998/Math/MathML" : u || (u = "http://www.w3.org/1999/xhtml"), o) {
		for (s = 0; s < o.length; s++) if ((_ = o[s]) && (x ? _.localName == x : 3 == _.nodeType)) {
			t = _, o[s] = null;
			break;
		}
	}
	if (!t) {
		if (m = a.ownerDocument || document, !x) return m.createTextNode($);
		t = m.createElementNS(u, x, $.is ? $ : a), l && (n.__m && n.__m(r, o), l = !1), o = null;
	}
	if (x) {
		if (a = "template" == x && t.content || t, o = "textarea" == x && null != $.defaultValue ? null : o && d$1.call(a.childNodes), !l && o) for (M = {}, s = 0; s < t.attributes.length; s++) M[(_ = t.attributes[s]).name] = _.value;
		for (s in M) _ = M[s], "dangerouslySetInnerHTML" == s ? y = _ : "children" == s || s in $ || "value" == s && "defaultValue" in $ || "checked" == s && "defaultChecked" in $ || P$1(t, s, null, _, u);
		for (s in $) _ = $[s], "children" == s ? w = _ : "dangerouslySetInnerHTML" == s ? h = _ : "value" == s ? k = _ : "checked" == s ? b = _ : l && "function" != typeof _ || M[s] === _ || P$1(t, s, _, M[s], u);
		h ? (l || y && (h.__html == y.__html || h.__html == t.innerHTML) || (t.innerHTML = h.__html), r.__k = []) : (y && (t.textContent = ""), ("foreignObject" == x || "http://www.w3.org/1998/Math/MathML" == u && v$1.test(x)) && (u = "http://www.w3.org/1999/xhtml"), L(a, w, r, i, f, u, o, e, o ? o[0] : i.__k && S(i, 0), l, c), o && o.some(g$1)), l && "textarea" != x || (s = "value", "progress" == x && null == k ? t.removeAttribute(s) : null == k || k === t[s] && ("progress" != x || k) || P$1(t, s, k, M[s], u), s = "checked", null != b && b != t[s] && P$1(t, s, b, M[s], u));
	} else M === $ || l && t.data == $ || (t.data = $);
	return t;
}
function E(t, r, i, f) {
	try {
		"function" == typeof t ? r ? r.__x = t(r) || 1 : f && (f = f.__c || f.__e) && (r = f.__x) && (f.__x = null, "function" == typeof r ? r() : t(null)) : t.current = r;
	} catch (t) {
		n.__e(t, i);
	}
}
function F$1(t, r, i) {
	var f, u, o, e;
	if (n.unmount && n.unmount(t), !(f = t.ref) || f.current && f.current != t.__e || E(f, null, r, t), f = t.__c) {
		if (f.componentWillUnmount) try {
			f.componentWillUnmount();
		} catch (t) {
			n.__e(t, r);
		}
		f.__P = f.__n = null;
	}
	if (f = t.__k) for (e = 0; e < f.length; e++) f[e] && F$1(f[e], r, "function" != typeof t.type || i && !t.props.__P);
	i || ((f = t.__c) && (f = f.__z) && (u = V(f, o = [])) && (f == t.__e && o.some(g$1), g$1(u), g$1(f)), g$1(t.__e)), t.__e = t.__c = t.__ = null;
}
function G(n, t, r) {
	return this.constructor(n, r);
}
function J(t, r) {
	var i, f, u, o;
	n.__ && n.__(t, r), 9 == r.nodeType && (r = r.documentElement), f = (i = t && 32 & t.__u) ? null : r.__k, r.__k = m$1($, { children: [t] }), u = [], o = [], N(r, r.__k, f || p$1, p$1, r.namespaceURI, f ? null : r.firstChild ? d$1.call(r.childNodes) : null, u, f ? f.__e : r.firstChild, i, o), B$1(u, r.__k, o), r.__k.props.children = null;
}
n = { __e: function(n, t, r, i) {
	for (var f, o, e; t = t.__;) if ((f = t.__c) && (t = f.__v) && !(1 & f.__g)) {
		f.__g |= 4;
		try {
			if ((e = (o = f.constructor) && o.getDerivedStateFromError) && f.setState(o.getDerivedStateFromError(n)), f.componentDidCatch && (f.componentDidCatch(n, i || {}), e = 1), e && 8 & f.__g) return void (f.__g |= 2);
		} catch (t) {
			n = t;
		}
	}
	throw u$1 = 0, n;
} }, t$1 = 0, x$1.prototype.setState = function(n, t) {
	var r = this.__s;
	r && r != this.state || (r = this.__s = _$1({}, this.state)), "function" == typeof n && (n = n(_$1({}, r), this.props)), n && (_$1(r, n), this.__v && (t && this.__k.push(t), C$1(this)));
}, x$1.prototype.forceUpdate = function(n) {
	this.__v && (this.__g |= 4, n && this.__h.push(n), C$1(this));
}, x$1.prototype.render = $, i$1 = [], u$1 = 0, o$2 = function(n, t) {
	return n.__v.__b - t.__v.__b;
}, e$1 = Symbol(), l$1 = /(PointerCapture)$|Capture$/i, c$1 = 0, a$2 = {};
// node_modules/preact/hooks/dist/hooks.mjs
var t, r, u, o$1 = Object.is, i = 0, f$1 = [], c = [], e = n, a$1 = e.__r, v = e.diffed, l = e.__c, h = e.unmount;
function m(n) {
	var u = t++;
	e.__h && e.__h(r, u, i || n), i = 0;
	var o = r.__H || (r.__H = {
		__: [],
		__h: []
	});
	return o.__[u] || (o.__[u] = {});
}
function s(n) {
	return i = 1, p(D, n);
}
function p(n, t, u) {
	var i, f = m(2);
	return f.t = n, f.__c || (f.__ = [u ? u(t) : D(void 0, t), function(n) {
		var t = (f.__N || f.__)[0], r = f.t(t, n);
		o$1(t, r) || (f.__N = [r, f.__[1]], f.__c.setState({}));
	}], f.__c = r, r.__f || (r.__f = !0, r.shouldComponentUpdate = (i = r.shouldComponentUpdate, function(n, t, r) {
		var u = this.__H;
		if (!u) return !0;
		var f = !1, c = this.props != n;
		if (u.__.some(function(n) {
			n.__N && (f = !0, o$1(n.__[0], n.__N[0]) || (c = !0));
		}), i) {
			var e = i.call(this, n, t, r);
			return f ? e || c : e;
		}
		return !f || c;
	}))), f.__;
}
function y(n, t) {
	var u = m(3);
	!e.__s && C(u.__H, t) && (u.__P = !0, u.__ = n, u.u = t, r.__H.__h.push(u));
}
function d(n, t) {
	var u = m(4);
	!e.__s && C(u.__H, t) && (u.__P = !1, u.__ = n, u.u = t, r.__h.push(u));
}
function _(n) {
	return i = 5, A(function() {
		return { current: n };
	}, []);
}
function A(n, t) {
	var r = m(7);
	return C(r.__H, t) && (r.__ = n(), r.__H = t), r.__;
}
function F(n, t) {
	return i = 8, A(function() {
		return n;
	}, t);
}
function x(n) {
	for (var t, r = [], u = function() {
		try {
			z(t);
		} catch (u) {
			n ? e.__e(u, { __: (t = t.__P) && t.__v }) : (t.__c = function() {
				throw u;
			}, r.push(t));
		}
	}; t = c.shift();) u();
	c = r;
}
function O() {
	var n;
	do
		for (x(1); n = f$1.shift();) {
			var t = n.__H;
			if (n.__P && t) try {
				t.__h.some(z), t.__h.some(B), t.__h = [];
			} catch (r) {
				t.__h = [], e.__e(r, n.__v);
			}
		}
	while (c.length);
}
e.__k = x, e.__r = function(n) {
	a$1 && a$1(n);
	var u = n.__c, o = u.__H;
	o && (r == u ? u.__h = [] : (o.__h.some(z), o.__h.some(B)), o.__h = [], o.__.some(function(n) {
		n.__N && (n.__ = n.__N), n.u = n.__N = void 0;
	})), r = u, t = 0;
}, e.diffed = function(n) {
	v && v(n);
	var t = n.__c;
	t && t.__H && (t.__H.__h.length && k(f$1.push(t)), t.__H.__.some(function(n) {
		n.u && (n.__H = n.u);
	})), r = null;
}, e.__c = function(n, t) {
	t.some(function(n) {
		try {
			n.__h.some(z), n.__h = n.__h.filter(function(n) {
				return !n.__ || B(n);
			});
		} catch (t) {
			n.__h = [function() {
				throw t;
			}];
		}
	}), l && l(n, t);
}, e.unmount = function(n) {
	h && h(n);
	var t, r, u = n.__c;
	u && u.__H && (u.__H.__.some(function(u) {
		try {
			if (u.__P && u.__c) {
				if (void 0 === r) {
					for (r = n.__; r && (!r.__c || !r.__c.__P);) r = r.__;
					r = r && r.__c;
				}
				u.__P = r, k(c.push(u));
			} else z(u);
		} catch (n) {
			t = n;
		}
	}), u.__H = void 0, t && e.__e(t, u.__v));
};
var P = "function" == typeof requestAnimationFrame;
function g(n) {
	var t = function() {
		clearTimeout(r), P && cancelAnimationFrame(u), setTimeout(n);
	}, r = setTimeout(t, 35), u = P && requestAnimationFrame(t);
}
function k(n) {
	1 != n && u == e.requestAnimationFrame || ((u = e.requestAnimationFrame) || g)(O);
}
function z(n) {
	var t = n.__c;
	"function" == typeof t && (n.__c = void 0, t());
}
function B(n) {
	n.__c = n.__();
}
function C(n, t) {
	return !n || n.length != t.length || t.some(function(t, r) {
		return !o$1(t, n[r]);
	});
}
function D(n, t) {
	return "function" == typeof t ? t(n) : t;
}
// src/core/keys.ts
var groups = [];
var PAIR = 1200;
var first$1 = {
	key: "",
	at: 0
};
function activeKeys() {
	return groups;
}
function useKeys(title, keys) {
	const holder = useHolder(keys);
	y(() => {
		const group = {
			title,
			keys: () => holder.current
		};
		groups.push(group);
		return () => void groups.splice(groups.indexOf(group), 1);
	}, [title]);
}
function useHolder(value) {
	const ref = _(value);
	ref.current = value;
	return ref;
}
function typing(event) {
	const target = event.target;
	return target.isContentEditable || /^(INPUT|TEXTAREA|SELECT)$/.test(target.tagName);
}
function find$1(name) {
	for (let i = groups.length - 1; i >= 0; i -= 1) {
		const key = groups[i]?.keys().find((k) => k.key === name);
		if (key) return key;
	}
}
function listen() {
	document.addEventListener("keydown", (event) => {
		const mod = event.ctrlKey || event.metaKey;
		if (event.defaultPrevented || event.altKey || event.isComposing) return;
		if (document.querySelector("dialog[open]")) return;
		if (!mod && typing(event)) return;
		if (/^(Enter| )$/.test(event.key) && event.target.closest("a,button,summary")) return;
		const now = Date.now();
		const pair = now - first$1.at < PAIR ? find$1(`${first$1.key} ${event.key}`) : void 0;
		const key = pair ?? find$1(mod ? `mod+${event.key.toLowerCase()}` : event.key);
		first$1 = {
			key: pair || mod ? "" : event.key,
			at: now
		};
		if (!key) return;
		event.preventDefault();
		key.run(event);
	});
}
// src/core/url.ts
var BASE = "/ui";
var observers$2 = new Set();
function path() {
	return location.pathname.slice(3) || "/";
}
function param(name) {
	return new URLSearchParams(location.search).get(name) ?? "";
}
function href(...segments) {
	return `${BASE}/${segments.map(encodeURIComponent).join("/")}`;
}
function changed() {
	for (const observer of observers$2) observer();
}
function go(target) {
	const before = location.pathname;
	history.pushState(null, "", target);
	changed();
	if (location.pathname !== before) document.getElementById("main")?.focus({ preventScroll: true });
}
function setParams(values) {
	const params = new URLSearchParams(location.search);
	for (const [name, value] of Object.entries(values)) if (value) params.set(name, value);
	else params.delete(name);
	const query = params.toString();
	history.replaceState(null, "", location.pathname + (query ? `?${query}` : ""));
	changed();
}
function useUrl() {
	const [, setUrl] = s("");
	y(() => {
		const draw = () => setUrl(location.href);
		draw();
		observers$2.add(draw);
		return () => void observers$2.delete(draw);
	}, []);
	return path().split("/").filter(Boolean).map(decode);
}
function decode(segment) {
	try {
		return decodeURIComponent(segment);
	} catch {
		return segment;
	}
}
function followLinks() {
	addEventListener("popstate", changed);
	document.addEventListener("click", (event) => {
		const link = event.target.closest?.("a");
		const plain = event.button === 0 && !event.ctrlKey && !event.metaKey && !event.shiftKey && !event.altKey;
		if (!link || !plain || event.defaultPrevented || link.target || link.hasAttribute("download")) return;
		if (link.origin !== location.origin || !link.pathname.startsWith(`${BASE}/`) || link.pathname.startsWith(`${BASE}/terminal/`)) return;
		event.preventDefault();
		go(link.pathname + link.search);
	});
}
// src/core/errors.ts
function plainError(text) {
	return text.replace(/\brpc error: code = \w+ desc = /g, "").replace(/; the next attempt is possible in \d+ s/, "").replace(/^task: /, "");
}
function withNames(text, ...tables) {
	return text.replace(/\b[0-9a-z]{25}\b/g, (id) => tables.find((table) => table.has(id))?.get(id)?.Name ?? id);
}
var CAUSES = [
	[/\blookup ([^\s:]+)(?: on \S+)?: no such host/, (host) => `cannot find the host ${host}`],
	[/\bdial tcp ([^\s]+): connect: connection refused/, (address) => `${address} refuses connections`],
	[/\bdial tcp ([^\s]+): (?:connect: )?(?:i\/o timeout|connection timed out)/, (address) => `${address} does not answer`],
	[/^non-zero exit \((\d+)\)(.*)/s, (code, more) => `exit ${code}${more}`],
	[/^no suitable node \((.+)\)$/, (reason) => reason]
];
function shortError(error) {
	const text = plainError(error);
	for (const [pattern, words] of CAUSES) {
		const found = pattern.exec(text);
		if (found) return words(...found.slice(1));
	}
	return text;
}
// src/core/request.ts
var PAUSES$1 = [
	50,
	250,
	1e3
];
async function again(attempt, signal, isFinal) {
	for (let n = 0;; n += 1) try {
		return await attempt();
	} catch (error) {
		const pause = PAUSES$1[n];
		if (pause === void 0 || signal?.aborted || isFinal?.(error)) throw error;
		await new Promise((resolve) => setTimeout(resolve, pause));
	}
}
function request(path, init) {
	return (init.method ?? "GET") === "GET" ? again(() => fetch(path, init), init.signal) : fetch(path, init);
}
// src/core/clock.ts
var TOLERANCE = 2e3;
var skew = 0;
function synchronize(time) {
	const difference = Date.parse(time ?? "") - Date.now();
	if (Number.isNaN(difference)) return;
	if (Math.abs(difference - skew) > TOLERANCE) skew = Math.abs(difference) > TOLERANCE ? difference : 0;
}
function now() {
	return (Date.now() + skew) / 1e3;
}
// src/core/rows.ts
var TABLES = [
	"Services",
	"Tasks",
	"Nodes",
	"Networks",
	"Secrets",
	"Configs"
];
// src/core/summary.ts
var ORDER = {
	new: 1,
	pending: 2,
	assigned: 3,
	accepted: 4,
	preparing: 5,
	ready: 6,
	starting: 7,
	running: 8,
	complete: 9,
	shutdown: 10,
	failed: 11,
	rejected: 12,
	remove: 13,
	orphaned: 14
};
function ended(task) {
	return (ORDER[task.State] ?? 0) >= 9;
}
function wanted(task) {
	return (ORDER[task.Desired] ?? 0) <= 9 && task.Desired !== "remove";
}
function kindOf(task, node) {
	if (task.State === "orphaned" || node?.State === "down" && !ended(task)) return "lost";
	if (task.State === "failed" || task.State === "rejected") return "failed";
	if (task.State === "complete") return "done";
	if (ended(task)) return "off";
	if (task.State === "running") return wanted(task) ? "running" : "off";
	return (ORDER[task.State] ?? 0) <= 2 || task.State === "ready" ? "waiting" : "starting";
}
function sinceOf(task, node) {
	return node?.State === "down" && !ended(task) ? node.Since : task.Since;
}
var PROBATION = 60;
function slotOf(task) {
	return task.Slot ? String(task.Slot) : task.Node ?? "";
}
function isOfEarlierRun(task, service) {
	return (task.Iteration ?? 0) < (service?.Iteration ?? 0);
}
function summarize(service, tasks, now) {
	const mode = service?.Mode ?? "replicated";
	const job = mode.endsWith("job");
	const out = {
		kind: "running",
		running: 0,
		target: 0,
		waiting: 0,
		reason: "",
		since: 0,
		failed: void 0,
		update: void 0,
		until: 1e400,
		failures: {
			count: 0,
			slots: 0,
			since: 0
		}
	};
	const serving = new Set();
	const slots = new Set();
	const blocked = new Set();
	let failures = [];
	const update = service?.Update;
	const updating = /^(rollback_)?(updating|started|paused)$/.test(update?.State ?? "");
	let done = 0;
	let hasTasks = false;
	for (const task of tasks) {
		if (isOfEarlierRun(task, service)) continue;
		hasTasks = true;
		if (wanted(task)) slots.add(slotOf(task));
		if (task.State === "failed" || task.State === "rejected") failures.push(task);
		if (job ? task.State === "complete" : task.State === "running" && wanted(task)) {
			serving.add(slotOf(task));
			if (!task.Image && (task.Since ?? 0) >= (update?.Started ?? 0)) done += 1;
		} else if (wanted(task) && task.State === "pending") {
			out.waiting += 1;
			if (task.Err) blocked.add(slotOf(task));
			out.reason ||= task.Err ?? "";
			out.since = Math.min(out.since || 1e400, task.Created ?? task.Since ?? 0);
		}
	}
	failures = failures.filter((task) => !blocked.has(slotOf(task)));
	out.running = serving.size;
	out.target = mode.startsWith("global") ? slots.size : service?.Replicas ?? 0;
	for (const task of failures) if (!serving.has(slotOf(task)) && (task.Since ?? 0) >= (out.failed?.Since ?? 0)) out.failed = task;
	const last = failures.reduce((a, b) => (b.Since ?? 0) > (a?.Since ?? 0) ? b : a, void 0);
	const until = (last?.Since ?? 0) + PROBATION;
	if (failures.length > 1 && !out.failed && until > now && !job) {
		out.failed = last;
		out.until = until;
	}
	const recent = failures.filter((t) => (t.Since ?? 0) + PROBATION > now);
	out.failures = {
		count: recent.length,
		slots: new Set(recent.map(slotOf)).size,
		since: Math.min(...recent.map((t) => t.Since ?? 0))
	};
	if (updating && update) {
		const state = update.State ?? "";
		out.update = {
			done,
			back: state.startsWith("rollback"),
			paused: state.endsWith("paused"),
			message: update.Message ?? ""
		};
	}
	if (job && !hasTasks) out.target = 0;
	out.kind = condition(out, job);
	return out;
}
function condition(s, job) {
	if (s.running >= s.target && !s.update?.paused && s.until === 1e400) return s.target === 0 ? "off" : job ? "done" : "running";
	if (s.failed || s.update?.paused) return "failed";
	return s.waiting > 0 ? "waiting" : "starting";
}
var SEVERITY = [
	"failed",
	"lost",
	"waiting",
	"starting",
	"running",
	"done",
	"off"
];
var WORDS = {
	running: "running",
	starting: "starting",
	waiting: "waiting",
	failed: "failed",
	lost: "lost",
	done: "complete",
	off: "stopped"
};
function bad(kind) {
	return kind === "failed" || kind === "waiting" || kind === "lost";
}
function trouble(s) {
	if (!bad(s.kind)) return "";
	return s.update?.paused ? `update paused: ${s.update.message}` : shortError(s.failed?.Err || s.reason);
}
function taskName(task, service, node) {
	return `${service?.Name ?? task.Service ?? "?"}.${task.Slot || node?.Name || (task.Node ?? task.ID).slice(0, 12)}`;
}
// src/core/store.ts
var SAMPLES = 18;
var Store = class {
	Services = new Map();
	Tasks = new Map();
	Nodes = new Map();
	Networks = new Map();
	Secrets = new Map();
	Configs = new Map();
	swarm;
	managers;
	connection = { state: "loading" };
	index = 0;
	taskLoad = new Map();
	nodeLoad = new Map();
	history = new Map();
	#byService = new Map();
	#byNode = new Map();
	#summaries = new Map();
	#versions = new Map();
	#observers = new Set();
	observe(observer) {
		this.#observers.add(observer);
		return () => this.#observers.delete(observer);
	}
	version(parts) {
		return parts.reduce((sum, part) => sum + (this.#versions.get(part) ?? 0), 0);
	}
	get manages() {
		return this.swarm?.State === "active" && this.swarm.Role !== "worker";
	}
	load(all) {
		for (const table of TABLES) {
			const rows = all[table] ?? [];
			const kept = new Set(rows.map((row) => row.ID));
			for (const id of [...this[table].keys()]) if (!kept.has(id)) this.#remove(table, id);
			for (const row of rows) this.#put(table, row);
			this.#touch(table);
		}
		synchronize(all.Time);
		this.swarm = all.Swarm;
		this.index = all.Index;
		if (!this.manages) this.managers = void 0;
		this.#touch("Connection");
		this.#notify();
	}
	apply(change) {
		for (const table of TABLES) {
			const set = change.Set?.[table];
			const gone = change.Gone?.[table];
			for (const row of set ?? []) this.#put(table, row);
			for (const id of gone ?? []) this.#remove(table, id);
			if (set?.length || gone?.length) this.#touch(table);
		}
		synchronize(change.Time);
		if (change.Index !== void 0) this.index = change.Index;
		if (change.Managers) {
			this.managers = change.Managers;
			this.#touch("Managers");
		}
		if (change.Load) this.#setLoad(change.Load);
		this.#notify();
	}
	connect(connection) {
		this.connection = connection;
		this.#touch("Connection");
		this.#notify();
	}
	tasksOf(service) {
		return this.#byService.get(service) ?? NO_TASKS;
	}
	tasksOn(node) {
		return this.#byNode.get(node) ?? NO_TASKS;
	}
	summary(id) {
		let found = this.#summaries.get(id);
		if (!found || found.until < now()) {
			found = summarize(this.Services.get(id), this.tasksOf(id).values(), now());
			this.#summaries.set(id, found);
		}
		return found;
	}
	usage(service) {
		let sum;
		for (const id of this.tasksOf(service).keys()) {
			const load = this.taskLoad.get(id);
			if (load) sum = [(sum?.[0] ?? 0) + load[0], (sum?.[1] ?? 0) + load[1]];
		}
		return sum;
	}
	#put(table, row) {
		if (table === "Tasks") {
			const task = row;
			const old = this.Tasks.get(task.ID);
			if (old) this.#unlink(old);
			link(this.#byService, task.Service, task);
			link(this.#byNode, task.Node, task);
			this.#summaries.delete(task.Service ?? "");
		}
		if (table === "Services") this.#summaries.delete(row.ID);
		this[table].set(row.ID, row);
	}
	#remove(table, id) {
		if (table === "Tasks") {
			const old = this.Tasks.get(id);
			if (old) this.#unlink(old);
			this.taskLoad.delete(id);
		}
		if (table === "Services") {
			this.#summaries.delete(id);
			this.history.delete(id);
		}
		if (table === "Nodes") this.nodeLoad.delete(id);
		this[table].delete(id);
	}
	#unlink(task) {
		unlink(this.#byService, task.Service, task.ID);
		unlink(this.#byNode, task.Node, task.ID);
		this.#summaries.delete(task.Service ?? "");
	}
	#setLoad(load) {
		replace(this.taskLoad, load.Tasks);
		replace(this.nodeLoad, load.Nodes);
		for (const id of this.Services.keys()) {
			const usage = this.usage(id);
			if (!usage) continue;
			const samples = this.history.get(id) ?? [];
			samples.push(usage[0]);
			if (samples.length > SAMPLES) samples.shift();
			this.history.set(id, samples);
		}
		this.#touch("Load");
	}
	#touch(part) {
		this.#versions.set(part, (this.#versions.get(part) ?? 0) + 1);
	}
	#notify() {
		for (const observer of this.#observers) observer();
	}
};
var NO_TASKS = new Map();
function link(index, key, task) {
	if (!key) return;
	const tasks = index.get(key);
	if (tasks) tasks.set(task.ID, task);
	else index.set(key, new Map([[task.ID, task]]));
}
function unlink(index, key, id) {
	const tasks = key ? index.get(key) : void 0;
	tasks?.delete(id);
	if (key && tasks?.size === 0) index.delete(key);
}
function replace(map, values) {
	if (!values) return;
	map.clear();
	for (const [key, value] of Object.entries(values)) map.set(key, value);
}
var store = new Store();
// src/core/session.ts
var STORED = "skep.key";
var session;
var observers$1 = new Set();
function pageKey() {
	return session?.Key ?? localStorage.getItem(STORED) ?? "";
}
function currentSession() {
	return session;
}
function isAdmin() {
	return session?.Role === "admin";
}
function mayChange() {
	return isAdmin() && store.managers?.Quorum !== false;
}
function observeSession(observer) {
	observers$1.add(observer);
	return () => observers$1.delete(observer);
}
function set(next) {
	session = next;
	if (next) localStorage.setItem(STORED, next.Key);
	else localStorage.removeItem(STORED);
	for (const observer of observers$1) observer();
}
var NO_SESSION = "no session";
var UNREACHABLE = "unreachable";
function takeKey() {
	const key = new URLSearchParams(location.hash.slice(1)).get("k") ?? "";
	if (key) history.replaceState(null, "", location.pathname + location.search);
	return key;
}
async function ask(init) {
	let response;
	try {
		response = await again(() => fetch("/ui/session", init));
	} catch {
		return UNREACHABLE;
	}
	const body = await response.json().catch(() => ({}));
	if (response.ok) set(body);
	return response.ok ? "" : body.message ?? `${response.status} ${response.statusText}`;
}
async function resume() {
	const key = localStorage.getItem(STORED);
	if (!key) return NO_SESSION;
	const error = await ask({ headers: { "X-Skep-Key": key } });
	if (error && error !== "unreachable") set(void 0);
	return error;
}
async function begin() {
	const key = takeKey();
	if (!key) return resume();
	const refused = await ask({
		method: "POST",
		headers: { "Content-Type": "application/json" },
		body: JSON.stringify({ Key: key })
	});
	if (refused && !session) await resume();
	return refused;
}
function observeLinks(opened) {
	const changed = () => {
		if (new URLSearchParams(location.hash.slice(1)).has("k")) opened();
	};
	addEventListener("hashchange", changed);
	return () => removeEventListener("hashchange", changed);
}
function lost(key) {
	if (session?.Key !== key) return;
	if (localStorage.getItem(STORED) !== session.Key) resume();
	else set(void 0);
}
async function end() {
	await fetch("/ui/session", {
		method: "DELETE",
		headers: { "X-Skep-Key": pageKey() }
	});
	set(void 0);
}
// src/core/api.ts
var ApiError = class extends Error {
	status;
	constructor(status, message) {
		super(message);
		this.status = status;
	}
};
async function send$1(method, path, body, signal) {
	const key = pageKey();
	const headers = { "X-Skep-Key": key };
	if (body !== void 0) headers["Content-Type"] = "application/json";
	let response;
	try {
		const init = {
			method,
			headers
		};
		if (body !== void 0) init.body = JSON.stringify(body);
		if (signal) init.signal = signal;
		response = await request(path, init);
	} catch (error) {
		if (signal?.aborted) throw error;
		throw new ApiError(0, "The connection to Skep failed. If you opened this page with “skep ui”, check that the command still runs.");
	}
	if (response.ok) return response;
	const text = await response.text();
	if (response.status === 401) lost(key);
	let message = text.trim();
	try {
		message = JSON.parse(text).message ?? message;
	} catch {}
	throw new ApiError(response.status, withNames(plainError(message), store.Nodes, store.Services, store.Networks) || `${response.status} ${response.statusText}`);
}
async function call(method, path, body, signal) {
	const text = await (await send$1(method, path, body, signal)).text();
	return text ? JSON.parse(text) : void 0;
}
function get(path, signal) {
	return call("GET", path, void 0, signal);
}
async function stream(path, onLine, signal) {
	const reader = (await send$1("GET", path, void 0, signal)).body?.getReader();
	const split = lines(onLine);
	for (;;) {
		const part = await reader?.read();
		if (!part || part.done) return;
		split(part.value);
	}
}
function lines(onLine) {
	const decoder = new TextDecoder();
	let rest = "";
	return (bytes) => {
		const parts = (rest + decoder.decode(bytes, { stream: true })).split("\n");
		rest = parts.pop() ?? "";
		for (const part of parts) if (part.trim()) onLine(JSON.parse(part));
	};
}
function socket(path) {
	const url = new URL(path, location.href);
	url.protocol = url.protocol === "https:" ? "wss:" : "ws:";
	const ws = new WebSocket(url, ["skep", `skep.key.${pageKey()}`]);
	ws.binaryType = "arraybuffer";
	return ws;
}
function lineSocket(path, onLine) {
	const ws = socket(path);
	const split = lines(onLine);
	const encoder = new TextEncoder();
	ws.addEventListener("message", (event) => split(typeof event.data === "string" ? encoder.encode(event.data) : event.data));
	return ws;
}
// src/core/format.ts
var SIZES = [
	"B",
	"KiB",
	"MiB",
	"GiB",
	"TiB",
	"PiB"
];
function bytes(value) {
	let unit = 0;
	let rest = value;
	while (rest >= 1e3 && unit < SIZES.length - 1) {
		rest /= 1024;
		unit += 1;
	}
	return `${rest < 10 && unit > 0 ? rest.toFixed(1) : Math.round(rest)} ${SIZES[unit]}`;
}
function percent(cores) {
	const value = cores * 100;
	return `${value > 0 && value < 1 ? "<1" : Math.round(value)}%`;
}
var STEPS = [
	[
		60,
		1,
		"s"
	],
	[
		3600,
		60,
		"min"
	],
	[
		86400,
		3600,
		"h"
	],
	[
		5184e3,
		86400,
		"days"
	],
	[
		63072e3,
		2630016,
		"months"
	],
	[
		1e400,
		31557600,
		"years"
	]
];
function duration(seconds) {
	const whole = Math.max(0, seconds);
	const [, size, unit] = STEPS.find(([limit]) => whole < limit) ?? [
		0,
		1,
		"s"
	];
	const value = Math.floor(whole / size);
	return `${value} ${value === 1 ? unit.replace(/s$/, "") || "s" : unit}`;
}
function seconds(time) {
	return typeof time === "number" ? time : Date.parse(time ?? "") / 1e3 || 0;
}
var MOMENT = new Intl.DateTimeFormat("en-GB", {
	day: "numeric",
	month: "short",
	year: "numeric",
	hour: "2-digit",
	minute: "2-digit",
	second: "2-digit"
});
function moment(seconds) {
	return MOMENT.format(seconds * 1e3);
}
function count(n, noun, plural = `${noun}s`) {
	return `${n.toLocaleString("en")} ${n === 1 ? noun : plural}`;
}
function short(id) {
	return id.replace(/^sha256:/, "").slice(0, 12);
}
function withoutId(name) {
	return name.replace(/\.[0-9a-z]{25}$/, "");
}
// node_modules/preact/jsx-runtime/dist/jsxRuntime.mjs
var f = Symbol.for("pv"), o = 0;
function a(t, e, n$1, u, a, i) {
	e || (e = {});
	var c, l, p = e;
	if ("ref" in p && "function" != typeof t) for (l in p = {}, e) "ref" == l ? c = e[l] : p[l] = e[l];
	var s = {
		type: t,
		props: p,
		key: n$1,
		ref: c,
		__k: null,
		__: null,
		__b: 0,
		__e: null,
		__c: null,
		constructor: f,
		__v: --o,
		__i: -1,
		__u: 0
	};
	return (a || i) && (s.__source = a, s.__self = i), n.vnode && n.vnode(s), s;
}
// src/parts/ago.tsx
var observers = new Set();
var timer$1 = 0;
function useNow() {
	const [now$1, setNow] = s(now);
	y(() => {
		const tick = () => setNow(now());
		observers.add(tick);
		timer$1 ||= window.setInterval(() => {
			if (!document.hidden) for (const observer of observers) observer();
		}, 1e3);
		return () => {
			observers.delete(tick);
			if (observers.size > 0) return;
			clearInterval(timer$1);
			timer$1 = 0;
		};
	}, []);
	return now$1;
}
function Ago({ time, ago = true }) {
	const now = useNow();
	const at = seconds(time);
	if (!at) return a("span", {
		class: "faint",
		children: "–"
	});
	const age = now - at;
	return a("time", {
		dateTime: new Date(at * 1e3).toISOString(),
		title: moment(at),
		children: ago && age < 5 ? "now" : duration(age) + (ago ? " ago" : "")
	});
}
// src/parts/copy.tsx
var CONFIRM = 1500;
async function copyText(text) {
	try {
		await navigator.clipboard.writeText(text);
	} catch {
		const field = document.createElement("textarea");
		field.value = text;
		(document.querySelector("dialog[open]") ?? document.body).append(field);
		field.select();
		document.execCommand("copy");
		field.remove();
	}
}
function Copy({ text }) {
	const [done, setDone] = s(false);
	const copy = async () => {
		await copyText(text);
		setDone(true);
		setTimeout(() => setDone(false), CONFIRM);
	};
	return a("div", {
		class: "command",
		children: [a("code", { children: text }), a("button", {
			type: "button",
			onClick: copy,
			"aria-label": `Copy ${text}`,
			children: done ? "copied" : "copy"
		})]
	});
}
// src/parts/toast.tsx
var STAY = 5e3;
var STAY_ACTION = 3e4;
var messages = [];
var redraw$1 = () => {};
function remove(message) {
	messages = messages.filter((m) => m !== message);
	redraw$1();
}
function toast(text, options = {}) {
	const message = {
		text,
		bad: options.bad ?? false,
		action: options.action
	};
	messages = [...messages, message].slice(-3);
	redraw$1();
	setTimeout(() => remove(message), message.action ? STAY_ACTION : STAY);
}
function Toasts() {
	const [, draw] = s(0);
	y(() => {
		redraw$1 = () => draw((n) => n + 1);
	}, []);
	return a("div", {
		class: "toasts",
		role: "status",
		"aria-live": "polite",
		children: messages.map((m) => a("div", {
			class: m.bad ? "toast bad" : "toast",
			children: [
				a("span", { children: m.text }),
				m.action && a("button", {
					type: "button",
					onClick: () => {
						remove(m);
						m.action?.run();
					},
					children: m.action.label
				}),
				a("button", {
					type: "button",
					class: "icon",
					"aria-label": "Dismiss",
					onClick: () => remove(m),
					children: "×"
				})
			]
		}, m))
	});
}
// src/parts/dialog.tsx
var open$1;
var redraw = () => {};
function openDialog(name, content) {
	open$1 = {
		name,
		content
	};
	redraw();
}
function closeDialog() {
	open$1 = void 0;
	redraw();
}
function Dialogs() {
	const [, draw] = s(0);
	const element = _(null);
	d(() => {
		redraw = () => draw((n) => n + 1);
	}, []);
	d(() => {
		const dialog = element.current;
		if (open$1 && dialog && !dialog.open) {
			dialog.showModal();
			dialog.querySelector("[data-first]")?.focus();
		}
		if (!open$1 && dialog?.open) dialog.close();
	});
	return a("dialog", {
		ref: element,
		"aria-label": open$1?.name,
		onClose: () => element.current?.open || closeDialog(),
		onMouseDown: (event) => event.target === element.current && closeDialog(),
		children: open$1 && a("div", {
			class: "sheet",
			children: open$1.content(closeDialog)
		})
	});
}
function first(element) {
	if (!element) return;
	element.dataset["first"] = "";
	const dialog = element.closest("dialog");
	if (dialog?.open && dialog.querySelector("[data-first]") === element) element.focus();
}
function confirmAction(action) {
	openDialog(action.title, (close) => a(Confirm, {
		...action,
		close
	}));
}
function Confirm(props) {
	const [busy, setBusy] = s(false);
	const [error, setError] = s("");
	const [name, setName] = s("");
	const form = _(null);
	const ready = !busy && !props.disabled && (!props.typed || name === props.typed);
	const submit = async (event) => {
		event.preventDefault();
		if (!ready) return;
		setBusy(true);
		setError("");
		try {
			await props.run();
			if (form.current) props.close();
		} catch (cause) {
			const text = cause instanceof Error ? cause.message : String(cause);
			if (!form.current && props.outlasts) toast(text, { bad: true });
			setError(text);
			setBusy(false);
		}
	};
	return a("form", {
		ref: form,
		onSubmit: submit,
		children: [
			a("h2", { children: props.title }),
			props.children,
			props.typed && a("label", {
				class: "field",
				children: [a("span", { children: [
					"Type ",
					a("b", { children: props.typed }),
					" to confirm"
				] }), a("input", {
					value: name,
					onInput: (e) => setName(e.currentTarget.value),
					ref: first,
					autocomplete: "off",
					spellcheck: false
				})]
			}),
			props.command && a(Copy, { text: props.command }),
			error && a("p", {
				class: "error",
				role: "alert",
				children: error
			}),
			a("div", {
				class: "buttons",
				children: [a("button", {
					type: "button",
					onClick: props.close,
					children: busy ? "Close" : "Cancel"
				}), a("button", {
					type: "submit",
					class: props.danger ? "main danger" : "main",
					disabled: !ready,
					ref: first,
					children: busy ? "Working…" : props.label
				})]
			})
		]
	});
}
// src/actions/access.tsx
var HOUR = 3600;
var TIMES = [
	[1, "1 hour"],
	[8, "8 hours"],
	[24, "1 day"],
	[168, "7 days"]
];
function openAccess() {
	openDialog("Access for a team", (close) => a(Team, { close }));
}
function Team({ close }) {
	const [all, setAll] = s([]);
	const [link, setLink] = s();
	const [error, setError] = s("");
	const load = () => get("/skep/v1/ui/sessions").then(setAll);
	const attempt = (work) => work.then(() => setError(""), (cause) => setError(String(cause.message ?? cause)));
	y(() => void attempt(load()), []);
	const create = (role, hours) => attempt(call("POST", "/skep/v1/ui/links", {
		Role: role,
		Lifetime: hours * HOUR * 1e9
	}).then((next) => {
		setLink(next);
		return load();
	}));
	return a($, { children: [
		a("h2", { children: "Access for a team" }),
		a(NewLink, { create }),
		link && a("div", {
			class: "d-forecast",
			role: "status",
			children: [
				a("p", { children: "This link works once, in one browser:" }),
				a(Copy, { text: link.Url }),
				link.Fingerprint && a("p", {
					class: "soft d-break",
					children: ["The browser will warn about the manager's own certificate. Its SHA-256 fingerprint is ", link.Fingerprint]
				})
			]
		}),
		error && a("p", {
			class: "error",
			role: "alert",
			children: error
		}),
		a("ul", {
			class: "d-access",
			"aria-label": "Links and sessions",
			children: all.map((a$5) => a("li", { children: [
				a("b", { children: a$5.Role }),
				a("span", {
					class: "soft",
					children: a$5.OpenedAt ? a($, { children: [
						a$5.Address,
						", since ",
						a(Ago, {
							time: a$5.OpenedAt,
							ago: false
						})
					] }) : "link, not used yet"
				}),
				a("span", { class: "space" }),
				a("button", {
					type: "button",
					"aria-label": `${a$5.OpenedAt ? "End session" : "Remove link"} ${a$5.ID}`,
					onClick: () => attempt(call("DELETE", `/skep/v1/ui/sessions/${a$5.ID}`).then(load)),
					children: a$5.OpenedAt ? "End" : "Remove"
				})
			] }, a$5.ID))
		}),
		a("div", {
			class: "buttons",
			children: a("button", {
				type: "button",
				onClick: close,
				children: "Close"
			})
		})
	] });
}
function NewLink({ create }) {
	const [role, setRole] = s("viewer");
	const [hours, setHours] = s(8);
	return a($, { children: [a("div", {
		class: "d-compare",
		children: [
			a("select", {
				"aria-label": "Rights",
				value: role,
				onChange: (e) => setRole(e.currentTarget.value),
				children: [a("option", {
					value: "viewer",
					children: "Read only"
				}), a("option", {
					value: "admin",
					children: "Everything"
				})]
			}),
			a("select", {
				"aria-label": "Duration",
				value: String(hours),
				onChange: (e) => setHours(Number(e.currentTarget.value)),
				children: TIMES.map(([value, label]) => a("option", {
					value,
					children: label
				}, value))
			}),
			a("button", {
				type: "button",
				class: "main",
				onClick: () => create(role, hours),
				children: "Create a link"
			})
		]
	}), a(Copy, { text: `skep ui link --role ${role} --for ${hours}h` })] });
}
// src/core/draw.ts
var waiting = new Set();
var frame = 0;
function flush() {
	frame = 0;
	const calls = [...waiting];
	waiting.clear();
	for (const call of calls) call();
}
function nextFrame(draw) {
	waiting.add(draw);
	frame ||= requestAnimationFrame(flush);
}
function useStore(...parts) {
	const [version, setVersion] = s(() => store.version(parts));
	y(() => {
		const draw = () => setVersion(store.version(parts));
		draw();
		const end = store.observe(() => nextFrame(draw));
		return () => {
			end();
			waiting.delete(draw);
		};
	}, [parts.join()]);
	return version;
}
function useThrottled(compute, version, inputs, pause = 400) {
	const [cache] = s(() => ({
		version: -1,
		at: 0,
		inputs: void 0,
		timer: 0
	}));
	const [, again] = s(0);
	y(() => () => clearTimeout(cache.timer), []);
	const old = cache.inputs;
	const same = old?.length === inputs.length && inputs.every((input, i) => Object.is(input, old[i]));
	const now = performance.now();
	if (!same || cache.version !== version && now - cache.at >= pause) Object.assign(cache, {
		value: compute(),
		version,
		at: now,
		inputs
	});
	else if (cache.version !== version && !cache.timer) cache.timer = window.setTimeout(() => {
		cache.timer = 0;
		again((n) => n + 1);
	}, pause - (now - cache.at));
	return cache.value;
}
// src/core/problems.ts
var PATIENCE = 3;
var MAX_NAMED = 3;
function nodeProblems(store, now) {
	const slots = new Map();
	return [...store.Nodes.values()].map((node) => ({
		kind: "lost",
		subject: { node },
		text: nodeProblem(store, node, now, slots)
	})).filter((problem) => problem.text);
}
function reachProblem(store, node) {
	if (node.State !== "ready") return "";
	if (node.CutOff) return "is cut off: most other nodes do not reach it";
	const peers = (node.Silent ?? []).flatMap((id) => store.Nodes.get(id) ?? []).filter((peer) => peer.State === "ready" && !peer.CutOff);
	if (peers.length === 0) return "";
	return `does not reach ${peers.slice(0, MAX_NAMED).map((peer) => peer.Name).join(", ")}${peers.length > MAX_NAMED ? " and others" : ""}`;
}
function problems(store, now) {
	const found = nodeProblems(store, now);
	const waiting = [];
	for (const service of store.Services.values()) {
		const problem = serviceProblem(service, store.summary(service.ID), now);
		if (problem) (problem.kind === "failed" ? found : waiting).push(problem);
	}
	return [...found, ...waiting];
}
function serviceProblem(service, s, now) {
	if (s.kind === "failed") {
		const text = s.update?.paused ? `the update is paused: ${plainError(s.update.message)}` : `${failing(s)}: ${shortError(s.failed?.Err || s.failed?.State || "")}`;
		return {
			kind: "failed",
			subject: { service },
			text
		};
	}
	if (s.kind !== "waiting" || now - s.since <= PATIENCE) return void 0;
	const text = `${of(s.waiting, s.target)} ${s.waiting === 1 ? "has" : "have"} waited for ${duration(now - s.since)}${s.reason ? `: ${plainError(s.reason)}` : ""}`;
	return {
		kind: "waiting",
		subject: { service },
		text
	};
}
function onlyNode(store, service) {
	const running = [...store.tasksOf(service.ID).values()].filter((t) => t.State === "running" && wanted(t));
	const node = store.Nodes.get(running[0]?.Node ?? "");
	if ((service.Mode ?? "replicated") !== "replicated" || running.length < 2 || !node || running.some((t) => t.Node !== node.ID)) return void 0;
	return [...store.Nodes.values()].some((n) => n !== node && n.State === "ready" && n.Availability === "active") ? {
		node,
		tasks: running.length
	} : void 0;
}
function failing(s) {
	const missing = s.target - s.running;
	const slots = Math.min(Math.max(missing, s.failures.slots, 1), Math.max(s.target, 1));
	return `${of(slots, s.target)} ${slots === 1 ? "fails" : "fail"}${missing > 0 ? "" : " again and again"}`;
}
function of(some, all) {
	return some === all ? all === 1 ? "its task" : `all ${all} tasks` : `${some} of ${count(all, "task")}`;
}
function nodeProblem(store, node, now, slots) {
	const age = duration(now - (node.Since ?? now));
	if (node.State === "ready" || !node.State) {
		const largest = node.DiskWarning ? ` (${node.DiskWarning})` : "";
		if (node.DiskError) return `has a failing disk (${node.DiskError})`;
		if (node.FullDisk) return `has a full disk${largest}`;
		if (node.Role === "manager" && !node.Reachable) return store.managers?.Quorum === false ? "does not answer the manager of this page" : "cannot be reached by the other managers";
		return [
			reachProblem(store, node),
			largest && `has an almost full disk${largest}`,
			node.Warning && `reports: ${node.Warning}`
		].filter(Boolean).join("; ");
	}
	if (node.State === "unknown") return `has not reported its state for ${age}`;
	const replaced = [...store.tasksOn(node.ID).values()].filter((t) => !wanted(t) && (!ended(t) || t.State === "orphaned")).filter((t) => t.Slot && runningSlots(store, t.Service ?? "", slots).has(t.Slot));
	const moved = new Set(replaced.map((t) => `${t.Service} ${t.Slot}`)).size;
	const rest = moved > 0 ? `; ${count(moved, "task")} now ${moved === 1 ? "runs" : "run"} on other nodes` : "";
	return node.State === "disconnected" ? `has left the swarm ${age} ago${rest}` : `has not answered for ${age}${rest}`;
}
function runningSlots(store, service, known) {
	const slots = known.get(service) ?? new Set([...store.tasksOf(service).values()].filter((t) => t.State === "running" && wanted(t)).map((t) => t.Slot));
	known.set(service, slots);
	return slots;
}
// src/parts/first.tsx
function FirstService() {
	return a($, { children: [
		a("h1", { children: "No services yet" }),
		a("p", { children: "A service runs a container on one or more nodes. Create one with:" }),
		a(Copy, { text: "skep service create --name web --replicas 3 --publish 8080:80 nginx" })
	] });
}
// src/parts/mark.tsx
var SHAPES = {
	running: a("circle", {
		cx: "8",
		cy: "8",
		r: "4.5"
	}),
	starting: a($, { children: [a("circle", {
		cx: "8",
		cy: "8",
		r: "3.750",
		class: "line"
	}), a("path", { d: "M4 8h8a4 4 0 0 1-8 0z" })] }),
	waiting: a("circle", {
		cx: "8",
		cy: "8",
		r: "3.750",
		class: "line"
	}),
	failed: a("path", { d: "M8 2.500 14 13H2z" }),
	lost: a("path", {
		d: "M4 4l8 8M12 4l-8 8",
		class: "line"
	}),
	done: a("path", {
		d: "M3.500 8.500l3 3 6-7",
		class: "line"
	}),
	off: a("path", {
		d: "M4.500 8h7",
		class: "line"
	})
};
function Mark({ kind, label = WORDS[kind] }) {
	const spoken = label ? {
		role: "img",
		"aria-label": label
	} : { "aria-hidden": true };
	return a("svg", {
		class: `mark ${kind}`,
		viewBox: "0 0 16 16",
		width: "16",
		height: "16",
		...spoken,
		children: [label && a("title", { children: label }), SHAPES[kind]]
	});
}
// src/parts/problems.tsx
var MAX_PROBLEMS = 4;
function Problems({ find }) {
	const version = useStore("Services", "Tasks", "Nodes");
	const now = useNow();
	const found = useThrottled(() => find(store, now), version, [Math.floor(now)]);
	return found.length === 0 ? null : a("section", {
		class: "problems",
		"aria-label": "Problems",
		children: a(ProblemLines, { list: found })
	});
}
function ProblemLines({ list }) {
	const next = list[MAX_PROBLEMS];
	return a("ul", {
		class: "lines",
		children: [list.slice(0, MAX_PROBLEMS).map((p) => a(Line, { problem: p }, p.subject.node?.ID ?? p.subject.service?.ID)), next && a("li", { children: a("a", {
			class: "rest",
			href: next.subject.node ? href("nodes") : `${href("services")}?q=state:bad`,
			children: [list.length - MAX_PROBLEMS, " more"]
		}) })]
	});
}
function Line({ problem }) {
	const { node, service } = problem.subject;
	const target = node ? href("nodes", node.Name) : href("services", service?.Name ?? "");
	return a("li", { children: [a(Mark, { kind: problem.kind }), a("span", {
		class: "sentence",
		children: [
			a("a", {
				href: target,
				children: a("b", { children: node?.Name ?? service?.Name })
			}),
			node ? " " : ": ",
			problem.text,
			service && a("span", {
				class: "links",
				children: [a("a", {
					href: `${target}?tab=why`,
					children: "why"
				}), a("a", {
					href: `${target}?tab=logs`,
					children: "logs"
				})]
			})
		]
	})] });
}
// src/core/polled.ts
var MIN_PAUSE = 2e3;
var MAX_PAUSE = 3e4;
var PER_SERVICE = 30;
var PER_TASK = 3;
var sources = new Map();
function load(path, source) {
	clearTimeout(source.timer);
	source.abort?.abort();
	const { signal } = source.abort = new AbortController();
	const wait = () => {
		const bySize = source.reader.isSmall ? 0 : Math.max(store.Services.size * PER_SERVICE, store.Tasks.size * PER_TASK);
		const pause = Math.min(MAX_PAUSE, Math.max(source.reader.pause, bySize));
		source.timer = window.setTimeout(() => document.hidden ? wait() : load(path, source), pause);
	};
	const show = (state) => {
		if (signal.aborted) return;
		source.state = state;
		for (const draw of source.observers) draw();
		wait();
	};
	const fail = (cause) => show({
		value: source.state.value,
		error: store.managers?.Quorum === false ? "no quorum" : String(cause.message ?? cause)
	});
	if (!pageKey()) return wait();
	source.reader.read(path, signal).then((value) => show({ value }), fail);
}
function refresh() {
	for (const [path, source] of sources) load(path, source);
}
function usePolled(path, reader = {
	read: get,
	pause: MIN_PAUSE
}) {
	const [, draw] = s(0);
	y(() => {
		if (!path) return;
		const known = sources.get(path);
		const source = known ?? {
			reader,
			state: {},
			observers: new Set(),
			timer: 0
		};
		const observer = () => draw((n) => n + 1);
		source.observers.add(observer);
		sources.set(path, source);
		if (known) observer();
		else load(path, source);
		return () => {
			source.observers.delete(observer);
			setTimeout(() => {
				if (source.observers.size > 0 || sources.get(path) !== source) return;
				clearTimeout(source.timer);
				source.abort?.abort();
				sources.delete(path);
			}, MIN_PAUSE);
		};
	}, [path]);
	return sources.get(path ?? "")?.state ?? {};
}
// src/actions/spec.ts
function at(value, ...path) {
	let found = value;
	for (const name of path) found = found && typeof found === "object" ? found[name] : void 0;
	return found;
}
function text(value) {
	return value === void 0 || value === null ? "" : String(value);
}
function put(value, path, next) {
	const [name = "", ...rest] = path;
	const inner = value[name];
	const object = inner && typeof inner === "object" ? inner : {};
	return {
		...value,
		[name]: rest.length > 0 ? put(object, rest, next) : next
	};
}
function scaled(spec, count) {
	return put(spec, [
		"Mode",
		"Replicated",
		"Replicas"
	], count);
}
function image(spec) {
	return text(at(spec, "TaskTemplate", "ContainerSpec", "Image"));
}
function withImage(spec, name) {
	const changed = put(spec, [
		"TaskTemplate",
		"ContainerSpec",
		"Image"
	], name);
	const placement = at(changed, "TaskTemplate", "Placement");
	if (at(placement, "Platforms") === void 0) return changed;
	const { Platforms: _, ...rest } = placement;
	return put(changed, ["TaskTemplate", "Placement"], rest);
}
function restarted(spec) {
	return put(spec, ["TaskTemplate", "ForceUpdate"], Number(at(spec, "TaskTemplate", "ForceUpdate") ?? 0) + 1);
}
function withLabel(spec, name, value) {
	const { [name]: _, ...others } = spec["Labels"] ?? {};
	return {
		...spec,
		Labels: value ? {
			...others,
			[name]: value
		} : others
	};
}
function shortImage(name) {
	return name.replace(/@sha256:[0-9a-f]+$/, "");
}
function tagged(name) {
	const last = name.slice(name.lastIndexOf("/") + 1);
	return /[:@]/.test(last) ? name : `${name}:latest`;
}
// src/service/full.ts
var PAUSE = "skep.schedule.pause";
var MAINTENANCE = "skep.host.pause";
var FILE_LABELS = {
	Secrets: [
		"skep.backup.secret",
		"skep.host.certificate",
		"skep.host.auth"
	],
	Configs: [MAINTENANCE]
};
var TARGETS = {
	cpu: "CPU",
	memory: "memory",
	connections: "connections",
	accepts: "new connections per second",
	each: "value"
};
var nameOf = (service) => text(service.Spec["Name"]);
function label(service, name) {
	return text(at(service?.Spec, "Labels", name) ?? at(service, "Protection", "Labels", name)).trim();
}
function labelUsers(services, table) {
	const found = new Map();
	for (const service of services) for (const key of FILE_LABELS[table]) {
		const name = label(service, key);
		if (name) found.set(name, [...found.get(name) ?? [], {
			id: service.ID,
			label: key
		}]);
	}
	return found;
}
function hostsOf(service) {
	return label(service, "skep.host").split(/[,\s]+/).filter(Boolean);
}
function isPaused(service) {
	return /^(true|yes|on|1)$/i.test(label(service, PAUSE));
}
function nextRun(service, now) {
	const next = service.Schedule?.NextRun;
	const after = label(service, "skep.schedule.after");
	if (next) return `next run in ${duration(seconds(next) - now)}`;
	if (isPaused(service)) return "the schedule is paused";
	return after ? `runs when all of these jobs have succeeded again: ${after}` : "no next run";
}
function scaleRange(service) {
	const max = label(service, "skep.scale.max");
	return max && `${label(service, "skep.scale.min") || 1} to ${max} tasks`;
}
function scaleTargets(service) {
	return Object.entries(TARGETS).map(([key, word]) => [word, label(service, `skep.scale.${key}`)]).filter(([, value]) => value).map(([word, value]) => `${word} ${value}${value?.endsWith("%") ? " of its reservation or limit" : ""}`).join(", ");
}
var isWatching = (service) => label(service, "skep.scale.mode") === "watch";
function ending(service, now) {
	const end = seconds(label(service, "skep.expires"));
	if (!end) return "";
	return end > now ? `ends in ${duration(end - now)}` : "ends within minutes";
}
function traits(service, now) {
	const range = scaleRange(service);
	return [
		label(service, "skep.host.pause") && "in maintenance",
		service.Scale?.Asleep ? "sleeps" : "",
		range && `${isWatching(service) ? "would scale" : "scales"} from ${range}`,
		service.Schedule ? nextRun(service, now) : "",
		ending(service, now)
	].filter(Boolean);
}
// src/hosts/link.tsx
function HostLink({ address, plain }) {
	if (!/^[a-z0-9.-]+(\/[\w./~%-]*)?$/i.test(address)) return a($, { children: address });
	return a("a", {
		href: `${plain ? "http" : "https"}://${address}`,
		target: "_blank",
		rel: "noreferrer",
		children: address
	});
}
// src/volumes/model.ts
var volumeTitle = (volume) => volume.Directory?.replace(/^.{12,}((\/[^/]+){2})$/, "…$1") ?? volume.Name;
var shortName = (volume) => volume.Directory?.split("/").at(-1) || volume.Name;
var KINDS$1 = {
	unneeded: "off",
	safe: "running",
	"at-risk": "waiting",
	failed: "failed",
	lost: "lost"
};
var PREVIEW = {
	kind: "off",
	text: "a preview has no backups"
};
var problemState = (problem) => ({
	kind: KINDS$1[problem.Verdict],
	text: problem.Text
});
function backupState(backup, now) {
	if (!backup) return {
		kind: "waiting",
		text: "none"
	};
	const age = backup.Time && `${duration(now - seconds(backup.Time))} ago`;
	if (!backup.IsScheduled) return {
		kind: "off",
		text: `${age}, ended`
	};
	if (!backup.Problem) return {
		kind: "running",
		text: backup.IsUnchanged ? `${age}, unchanged since` : `${age}`
	};
	const texts = {
		"backup-failed": `failed, ${age ? `the last good one was ${age}` : "there is none yet"}`,
		"backup-unusable": `${age}, but it cannot be restored`,
		"backup-overdue": `overdue, ${age ? `the last one was ${age}` : "there is none yet"}`,
		"backup-on-holder": "its target is the node with the files",
		"backup-unconfirmed": `${age}, but possibly on the node with the files`,
		"backup-warning": `${age}, with a warning`,
		"first-backup": backup.IsRunning ? "the first one is running" : "none yet"
	};
	return {
		kind: KINDS$1[backup.Problem.Verdict],
		text: texts[backup.Problem.Reason] ?? backup.Problem.Text
	};
}
function checkState({ Check }, now) {
	if (!Check) return {
		kind: "off",
		text: "none"
	};
	const [age, all] = [duration(now - seconds(Check.Time)), count(Check.Backups, "backup")];
	return Check.Damaged > 0 ? {
		kind: "failed",
		text: `${age} ago: ${Check.Damaged} of ${all} damaged`
	} : {
		kind: "running",
		text: `${age} ago: no damage in ${all}`
	};
}
function standbyState({ NodeID, State, Problem }, node) {
	if (Problem) return {
		kind: KINDS$1[Problem.Verdict],
		text: Problem.Text.replace(/^the (standby|copy) /, "")
	};
	return State === "current" ? {
		kind: "running",
		text: `on ${node(NodeID)} is up to date`
	} : {
		kind: "starting",
		text: `on ${node(NodeID)} is taking over`
	};
}
function volumesOf(data, records, services, now) {
	const byName = new Map(records.map((record) => [record.Name, record]));
	const moves = services.flatMap((s) => s.VolumeMove ?? []).filter((move) => !hasEnded(move));
	return data.Volumes.map((volume) => ({
		...byName.get(volume.Name),
		...volume,
		kind: KINDS$1[volume.Verdict],
		text: summary$1(volume, now),
		move: moves.find((move) => move.Volumes.includes(volume.Name))
	}));
}
function summary$1({ Problems: [worst], Backup, Services, IsPreview }, now) {
	if (worst) return worst.Reason === Backup?.Problem?.Reason ? `backup: ${backupState(Backup, now).text}` : worst.Text;
	return Services.length === 0 ? "no service uses it" : IsPreview ? PREVIEW.text : "";
}
var hasEnded = (move) => move.Step === "done" || move.Step === "cancelled";
function step(move, node) {
	const [from, to, volumes] = [
		node(move.From),
		node(move.To),
		move.Volumes.join(", ")
	];
	const service = move.Service ?? "The service";
	if (move.Step === "cancelled") return move.IsRestore ? `Nothing was restored: ${move.Error}` : `${volumes} did not move: ${move.Error}. The files stay on ${from}.`;
	if (move.Step === "done") return move.IsRestore ? `${volumes}: restored on ${to}. Replaced files are kept for at least a day.` : `${volumes}: moved to ${to}. ${from} keeps its files for a day.`;
	return ({
		copying: `Copying ${move.Size ? `${bytes(move.Size)}${typeof move.Sent === "number" ? ` (${Math.min(100, Math.floor(move.Sent * 100 / move.Size))} %)` : ""}` : volumes} to ${to}.`,
		preparing: move.IsRestore ? "Replacing the files." : "Copying the latest changes.",
		stopping: `${service} is being stopped.`,
		"last-pass": move.IsRestore ? "Replacing the files." : `Copying the last changes. ${service} is stopped.`,
		switched: `${service} starts on ${to}.`
	}[move.Step] ?? move.Step) + (move.Error ? ` Trying again after an error: ${move.Error}` : "");
}
// src/service/traits.tsx
var MAX_HOSTS = 3;
var indexes = new WeakMap();
var useServices = () => usePolled("/services");
var useData = () => usePolled("/skep/v1/swarm/data");
var useService = (id) => usePolled(`/services/${id}`, {
	read: get,
	pause: 2e3,
	isSmall: true
}).value;
var nodeName = (id) => store.Nodes.get(id)?.Name ?? "a removed node";
function ListedTraits({ id, fallback }) {
	const all = useServices().value;
	if (all && !indexes.has(all)) indexes.set(all, new Map(all.map((s) => [s.ID, s])));
	return a(Traits, {
		service: all && indexes.get(all)?.get(id),
		fallback
	});
}
function Traits({ service, fallback }) {
	const report = useData().value;
	if (!service) return a($, { children: fallback });
	const data = report?.Services.find((one) => one.Name === nameOf(service));
	const hosts = hostsOf(service);
	const worst = [(data?.Backups ?? []).map((backup) => ({
		...backupState(backup, now()),
		of: "backup:"
	})), (data?.Standbys ?? []).map((standby) => ({
		...standbyState(standby, nodeName),
		of: "standby"
	}))].flatMap((all) => all.find((state) => state.kind !== "running") ?? all[0] ?? []);
	const note = (state) => a("span", {
		class: state.kind === "running" ? void 0 : state.kind,
		children: [
			state.of,
			" ",
			state.text.replace(" is up to date", "")
		]
	});
	const parts = [
		...worst.filter((state) => state.kind !== "running").map(note),
		...hosts.slice(0, MAX_HOSTS).map((host) => a(HostLink, { address: host })),
		...hosts.length > MAX_HOSTS ? [a("a", {
			href: href("hosts"),
			children: [hosts.length - MAX_HOSTS, " more"]
		})] : [],
		...traits(service, now()),
		...worst.filter((state) => state.kind === "running").map(note)
	];
	if (parts.length === 0) return a($, { children: fallback });
	return a("span", {
		class: "soft",
		children: parts.map((part, i) => a("span", { children: [i > 0 && " · ", part] }, i))
	});
}
function PreviewNote({ services }) {
	const ids = new Set(services.map((s) => s.ID));
	const own = (useServices().value ?? []).filter((s) => ids.has(s.ID));
	const end = own.map((s) => ending(s, now())).find(Boolean);
	const [host] = own.flatMap(hostsOf);
	return end ? a("span", {
		class: "soft",
		children: [
			"preview",
			host && a($, { children: [" at ", a(HostLink, { address: host })] }),
			", ",
			end
		]
	}) : null;
}
function ScaleNote({ id }) {
	const service = useService(id);
	if (!service || !scaleRange(service) || isWatching(service)) return null;
	return a("p", {
		class: "waiting",
		role: "note",
		children: [
			"Autoscaling keeps this service at ",
			scaleRange(service),
			", so the load determines the number. To change the range, set the labels skep.scale.min and skep.scale.max."
		]
	});
}
// src/hosts/model.ts
var addressOf = (host) => host.Host + (host.Path && host.Path !== "/" ? host.Path : "");
function certificate(host, entry, now) {
	if (host.ExpiresAt) {
		const left = seconds(host.ExpiresAt) - now;
		const renewal = seconds(host.RenewsAt) - now;
		if (left <= 0) return {
			kind: "failed",
			text: "expired",
			valid: false
		};
		const kind = host.Error ? "waiting" : "running";
		if (host.OwnCertificate) return {
			kind,
			text: `own, expires in ${duration(left)}`,
			valid: true
		};
		return {
			kind,
			text: renewal > 0 ? `valid, renews in ${duration(renewal)}` : `valid for ${duration(left)}, is being renewed`,
			valid: true
		};
	}
	if (host.OwnCertificate) return {
		kind: "failed",
		text: "own, cannot be read",
		valid: false
	};
	if (!entry.CA) return {
		kind: "waiting",
		text: "waits for a certificate authority",
		valid: false
	};
	return host.Error || entry.Error ? {
		kind: "failed",
		text: "waits after an error",
		valid: false
	} : {
		kind: "starting",
		text: "requested",
		valid: false
	};
}
function entryProblems(entry, now) {
	if (entry.Hosts.length === 0) return [];
	const notes = entry.Hosts.flatMap((host) => host.Warnings ?? []);
	if (!entry.CA && entry.Hosts.some((host) => !host.OwnCertificate)) notes.push("To get certificates from Let's Encrypt and accept its terms of service: skep entry set --email ADDRESS");
	if (entry.Error) notes.push(`${entry.CA}: ${entry.Error}`);
	for (const host of entry.Hosts) {
		const wait = seconds(host.NextAttempt) - now;
		if (host.Error) notes.push(`${host.Wildcard || host.Host}: ${host.Error}${wait > 0 ? ` (next attempt in ${duration(wait)})` : ""}`);
	}
	if (entry.Nodes.length === 0 && entry.NodeConstraints?.length) notes.push(`No node accepts requests: none has ${entry.NodeConstraints.join(", ")}`);
	for (const node of entry.Nodes) if (node.Error) notes.push(`${node.Hostname}: ${node.Error}`);
	return [...new Set(notes)];
}
function obstacle(host, entry, service, now) {
	if (entry.Nodes.every((node) => node.Error)) return "no node accepts requests";
	if (service.maintenance) return "in maintenance";
	if (host.Tasks === 0 && !service.asleep && !host.RedirectsTo) return "no task runs";
	if (host.Failing) return "answers with errors";
	return service.plain || certificate(host, entry, now).valid ? "" : "no valid certificate";
}
var hostOf = (address) => address.replace(/\/.*/, "");
var isError = (request) => request.Status >= 500;
function byAddress(requests, addresses) {
	const found = new Map();
	for (const request of requests) {
		const segments = request.Path.split("/");
		const paths = segments.map((_, i) => segments.slice(0, segments.length - i).join("/"));
		const address = [request.Host, request.Host.replace(/^[^.]*/, "*")].flatMap((host) => paths.map((path) => host + path)).find((one) => addresses.has(one)) ?? request.Host;
		if (!found.has(address)) found.set(address, []);
		found.get(address)?.push(request);
	}
	return found;
}
// src/hosts/rows.ts
function rowsOf(services, entry) {
	const byName = new Map(services.map((s) => [nameOf(s), s]));
	const stateOf = (s) => ({
		asleep: !!s?.Scale?.Asleep,
		maintenance: !!label(s, MAINTENANCE),
		plain: label(s, "skep.host.plain") === "allow",
		logs: label(s, "skep.host.log")
	});
	if (entry) return entry.Hosts.map((host) => {
		const state = stateOf(byName.get(host.Service));
		const found = certificate(host, entry, now());
		const text = obstacle(host, entry, state, now());
		const kind = state.maintenance ? "waiting" : text && (found.valid || host.Tasks === 0 && !state.asleep) ? "failed" : found.kind;
		return {
			address: addressOf(host),
			service: host.Service,
			kind,
			obstacle: text,
			...state,
			host,
			certificate: found
		};
	});
	return services.flatMap((s) => hostsOf(s).map((address) => {
		const state = stateOf(s);
		const text = state.maintenance ? "in maintenance" : !state.asleep && store.summary(s.ID).running === 0 ? "no task runs" : "";
		return {
			address,
			service: nameOf(s),
			kind: state.maintenance ? "waiting" : text ? "failed" : "off",
			obstacle: text,
			...state
		};
	}));
}
function useHosts() {
	const services = useServices();
	const entry = usePolled(isAdmin() ? "/skep/v1/entry" : void 0);
	return {
		value: A(() => services.value && (entry.value || !isAdmin()) ? rowsOf(services.value, entry.value) : void 0, [services.value, entry.value]),
		error: entry.error ?? services.error ?? "",
		entry: entry.value
	};
}
var hostHref = (r) => href("hosts", ...r.address.split("/"));
var isOnlyPlain = (r) => r.plain && r.certificate?.valid === false;
// src/volumes/rows.ts
function useVolumes() {
	const [data, services] = [useData(), useServices()];
	const records = usePolled(isAdmin() ? "/skep/v1/swarm-volumes" : void 0);
	const value = A(() => data.value && volumesOf(data.value, records.value ?? [], services.value ?? [], now()), [
		data.value,
		records.value,
		services.value
	]);
	return {
		value: isAdmin() && !records.value && !records.error ? void 0 : value,
		error: data.error ?? records.error ?? services.error ?? ""
	};
}
var useProtection = () => usePolled("/skep/v1/recovery", {
	read: get,
	pause: 2e3,
	isSmall: true
});
// src/core/filter.ts
function parseFilter(text) {
	const terms = [];
	for (const [whole] of text.toLowerCase().matchAll(/(?:[^\s"]|"[^"]*"?)+/g)) {
		const not = whole.startsWith("-") && whole.length > 1;
		const word = (not ? whole.slice(1) : whole).replaceAll("\"", "");
		const at = word.search(/[:=]/);
		if (at > 0 && at === word.length - 1) continue;
		terms.push(at > 0 ? {
			not,
			field: word.slice(0, at),
			value: word.slice(at + 1)
		} : {
			not,
			field: "",
			value: word
		});
	}
	return terms;
}
function holds(term, fields) {
	const has = (value) => typeof value === "string" ? value.toLowerCase().includes(term.value) : value.some((v) => v.toLowerCase().includes(term.value));
	if (!term.field) return Object.values(fields).some(has);
	const field = fields[term.field];
	if (field === void 0) return Object.values(fields).some((v) => [v].flat().some((t) => t.toLowerCase().includes(`${term.field}:${term.value}`)));
	return has(field);
}
function matches(terms, fields) {
	if (terms.length === 0) return true;
	const all = fields();
	return terms.every((term) => holds(term, all) !== term.not);
}
function compare(a, b) {
	if (typeof a === "number" && typeof b === "number") return a - b;
	return COLLATOR.compare(String(a), String(b));
}
var COLLATOR = new Intl.Collator("en", { numeric: true });
// src/home/model.ts
var BLIND = 60;
var bySeverity = (a, b) => SEVERITY.indexOf(a.kind) - SEVERITY.indexOf(b.kind);
var DEPLOY_KINDS = {
	running: "starting",
	reverting: "failed",
	failed: "failed"
};
function risks(volumes, services) {
	const mounts = new Map(services.flatMap((s) => s.Unrecorded).map((problem) => [problem.Object, problem]));
	return [...volumes.filter((v) => bad(v.kind)).map((v) => ({
		kind: v.kind,
		name: volumeTitle(v),
		volume: v.Name,
		text: v.text
	})), ...[...mounts].map(([name, problem]) => ({
		...problemState(problem),
		name
	}))].sort(bySeverity);
}
function applications(store, { hosts = [], volumes = [], data = [], stacks = [], services = [] }, now) {
	const deploys = new Map(stacks.map((stack) => [stack.Name, stack]));
	const [byKey, byService] = [new Map(), new Map()];
	for (const service of store.Services.values()) {
		const key = service.Stack ? `stack ${service.Stack}` : service.ID;
		const application = byKey.get(key) ?? {
			name: service.Stack ?? service.Name,
			isStack: !!service.Stack,
			kind: "off",
			services: [],
			running: 0,
			target: 0,
			problems: [],
			hosts: [],
			ports: [],
			deploys: deploys.get(service.Stack ?? ""),
			volumes: [],
			risks: []
		};
		application.services.push(service);
		byKey.set(key, application);
		byService.set(service.Name, application);
	}
	for (const host of hosts) byService.get(host.service)?.hosts.push(host);
	for (const volume of volumes) for (const user of new Set(volume.Services.map((name) => byService.get(name)))) user?.volumes.push(volume);
	for (const { ID, Scale } of services) {
		const [service, note] = [store.Services.get(ID), Scale?.Note];
		if (!service || note?.Reason !== "no-readings" || now - seconds(note.Since) < BLIND) continue;
		const text = `autoscaling has had no readings for ${duration(now - seconds(note.Since))}${note.Cause ? `: ${note.Cause}` : ""}`;
		byService.get(service.Name)?.problems.push({
			kind: "waiting",
			subject: { service },
			text
		});
	}
	const all = [...byKey.values()];
	const byName = new Map(data.map((service) => [service.Name, service]));
	for (const application of all) complete(application, application.services.flatMap((s) => byName.get(s.Name) ?? []), store, now);
	const rank = (a) => bad(a.kind) ? SEVERITY.indexOf(a.kind) : SEVERITY.length + (a.risks.length > 0 ? 0 : 1);
	return all.sort((a, b) => rank(a) - rank(b) || Number(b.isStack) - Number(a.isStack) || compare(a.name, b.name));
}
function complete(application, data, store, now) {
	const kinds = [DEPLOY_KINDS[application.deploys?.Latest?.State ?? ""] ?? "off", ...application.problems.map((problem) => problem.kind)];
	for (const service of application.services) {
		const summary = store.summary(service.ID);
		const problem = serviceProblem(service, summary, now);
		if (problem) application.problems.push(problem);
		kinds.push(bad(summary.kind) && !problem ? "starting" : summary.kind);
		application.ports.push(...(service.Ports ?? []).filter((port) => port.includes(":")).map((port) => port.replace(/:\d+(\/tcp)?/, "")));
		if (service.Mode?.endsWith("job")) continue;
		application.running += summary.running;
		application.target += summary.target;
	}
	application.problems.sort(bySeverity);
	application.risks = risks(application.volumes, data);
	kinds.push(...application.hosts.filter((host) => host.obstacle).map((host) => bad(host.kind) ? host.kind : "waiting"));
	kinds.push(...application.risks.map((risk) => risk.kind).filter((kind) => kind !== "waiting"));
	application.kind = SEVERITY.find((kind) => kinds.includes(kind)) ?? "off";
}
function outcome({ State, Restores }) {
	const words = {
		running: "in progress",
		reverting: "failed, rolling back",
		failed: "failed",
		succeeded: Restores ? `version ${Restores} restored` : "succeeded"
	};
	return {
		kind: DEPLOY_KINDS[State] ?? (State ? "running" : "off"),
		text: words[State] ?? "changed"
	};
}
function safety(volumes, now) {
	const age = duration(now - Math.min(...volumes.map((v) => v.Backup?.IsUnchanged ? now : seconds(v.Backup?.Time ?? void 0))));
	const standbys = volumes.filter((v) => v.Standby).length;
	const copies = standbys === 0 ? "no standby" : standbys === volumes.length ? "standby up to date" : `${standbys} with a standby`;
	return `${count(volumes.length, "volume")}, backed up ${age} ago, ${copies}`;
}
// src/home/answers.tsx
var MAX_FINDINGS = 2;
var useFailures = () => usePolled("/skep/v1/swarm/failures");
function Answers() {
	return a($, { children: [
		a(Reachable, {}),
		a(Safe, {}),
		a(Needed, {})
	] });
}
function Card({ question, error, answer }) {
	let content = a("p", {
		class: "faint",
		children: "Checking…"
	});
	if (error) content = a("p", {
		title: error,
		children: [
			a(Mark, {
				kind: "lost",
				label: ""
			}),
			" Unknown: ",
			error
		]
	});
	else if (answer) content = a($, { children: [a("p", { children: [
		a(Mark, {
			kind: answer.kind,
			label: ""
		}),
		" ",
		a("a", {
			href: answer.link,
			children: a("b", { children: answer.text })
		})
	] }), answer.findings?.slice(0, MAX_FINDINGS).map((f, i) => a("p", {
		class: "soft finding",
		children: [
			a("a", {
				href: f.link,
				children: f.name
			}),
			": ",
			f.text
		]
	}, i))] });
	return a("section", {
		"aria-label": question,
		children: [a("h2", { children: question }), content]
	});
}
function Reachable() {
	const { value: hosts, error, entry } = useHosts();
	const down = useThrottled(() => [...store.Services.values()].filter((s) => {
		const summary = store.summary(s.ID);
		return !s.Mode?.endsWith("job") && summary.running === 0 && summary.target > 0;
	}), useStore("Services", "Tasks"), []);
	const blocked = (hosts ?? []).filter((h) => h.obstacle).sort((a, b) => SEVERITY.indexOf(a.kind) - SEVERITY.indexOf(b.kind));
	const findings = [...blocked.map((h) => ({
		name: h.address,
		link: hostHref(h),
		text: h.obstacle
	})), ...down.map((s) => ({
		name: s.Name,
		link: href("services", s.Name),
		text: "no task runs"
	}))];
	const parts = [blocked.length > 0 && count(blocked.length, "host name"), down.length > 0 && count(down.length, "service")].filter(Boolean);
	let good = "Yes: all services that should run have a task";
	if (hosts?.length) good = entry ? `Yes: all services, and ${count(hosts.length, "host name")}` : "All services run; only admins see certificates";
	const answer = {
		kind: parts.length > 0 ? "failed" : "running",
		text: parts.length > 0 ? `No: ${parts.join(" and ")} ${findings.length === 1 ? "is" : "are"} unreachable` : good,
		link: href(blocked.length > 0 ? "hosts" : "services"),
		findings
	};
	return a(Card, {
		question: "Is everything reachable?",
		error,
		answer: hosts && answer
	});
}
function Safe() {
	const { value, error } = useVolumes();
	const protection = useProtection();
	const used = (value ?? []).filter((v) => v.Services.length > 0 && !v.IsPreview);
	const found = risks(used, useData().value?.Services ?? []);
	const volumes = found.filter((risk) => risk.volume).length;
	const paths = found.length - volumes;
	const failure = protection.value?.Error;
	const all = count(used.length, "volume");
	const parts = [volumes > 0 && `${volumes} of ${all}`, paths > 0 && count(paths, "other mount")].filter(Boolean);
	let text = used.length > 0 ? `Yes: ${all} with a current backup` : value?.some((v) => v.IsPreview) ? "Only previews have volumes" : "No volume of the swarm is in use";
	if (failure) text = "No: the backup of the stacks has failed";
	if (found.length > 0) text = `No: ${parts.join(" and ")} ${found.length === 1 ? "needs" : "need"} attention`;
	const answer = {
		kind: failure ? "failed" : found[0]?.kind ?? (used.length > 0 ? "running" : "off"),
		text,
		link: href("volumes"),
		findings: failure ? [{
			name: "Backup of the stacks",
			link: href("volumes"),
			text: failure
		}] : []
	};
	return a(Card, {
		question: "Is the data safe?",
		error: error || protection.error,
		answer: value && protection.value && answer
	});
}
function Needed() {
	const { value, error } = useFailures();
	const needed = (value?.Nodes ?? []).filter((n) => n.Problems.length > 0);
	const names = needed.length > 3 ? count(needed.length, "host") : needed.map((n) => n.Hostname).join(", ");
	const answer = {
		kind: needed.length > 0 ? "waiting" : "running",
		text: (names || "Any single host may fail") + (value?.Unchecked ? ` (${value.Unchecked} not checked)` : ""),
		link: href("failures"),
		findings: needed.map((n) => ({
			name: `If ${n.Hostname} fails`,
			link: href("nodes", n.Hostname),
			text: n.Problems[0]?.Text ?? ""
		}))
	};
	return a(Card, {
		question: "Which host may not fail?",
		error,
		answer: value && answer
	});
}
// src/home/applications.tsx
var MAX_ROWS = 30;
var MAX_ITEMS = 3;
var COLUMNS = [
	"Application",
	"Addresses",
	"Version",
	"Last deploy",
	"Data"
];
function useApplications() {
	const version = useStore("Services", "Tasks");
	const now = useNow();
	const [hosts, volumes, stacks] = [
		useHosts(),
		useVolumes(),
		usePolled("/skep/v1/stacks")
	];
	const [services, data] = [useServices().value, useData().value?.Services];
	const sources = {
		services,
		data,
		hosts: hosts.value,
		volumes: volumes.error ? void 0 : volumes.value,
		stacks: stacks.error ? void 0 : stacks.value
	};
	return {
		all: useThrottled(() => applications(store, sources, now), version, [...Object.values(sources), Math.floor(now)]),
		now,
		hasData: !!sources.volumes,
		error: stacks.error || volumes.error || hosts.error
	};
}
function Applications() {
	const { all, now, hasData, error } = useApplications();
	return a("section", {
		class: "applications",
		children: [a("div", {
			role: "table",
			"aria-label": "Applications",
			children: [a("div", {
				role: "row",
				class: "columns",
				children: COLUMNS.map((title) => a("div", {
					role: "columnheader",
					children: title
				}, title))
			}), all.slice(0, MAX_ROWS).map((a$3) => a(Row, {
				application: a$3,
				now,
				hasData,
				error
			}, `${a$3.isStack} ${a$3.name}`))]
		}), a("p", {
			class: "others",
			children: [
				all.length > MAX_ROWS && a("span", { children: [(all.length - MAX_ROWS).toLocaleString("en"), " more:"] }),
				a("a", {
					href: href("stacks"),
					children: "All stacks"
				}),
				a("a", {
					href: href("services"),
					children: "All services"
				}),
				a("a", {
					href: href("volumes"),
					children: "Protection and volumes"
				}),
				isAdmin() && a("a", {
					href: href("keys"),
					children: "Keys of pipelines"
				})
			]
		})]
	});
}
function Row({ application: a$4, now, hasData, error }) {
	const link = href(a$4.isStack ? "stacks" : "services", a$4.name);
	const { Current, Latest, Errors = [] } = a$4.deploys ?? {};
	const unknown = a("span", {
		class: "faint",
		title: error,
		children: error ? "unknown" : "…"
	});
	const result = Latest && outcome(Latest);
	return a("div", {
		role: "row",
		class: "application",
		"aria-label": a$4.name,
		children: [
			a("div", {
				role: "rowheader",
				children: [a(Mark, { kind: a$4.kind }), a("div", { children: [
					a("a", {
						href: link,
						children: a("b", { children: a$4.name })
					}),
					a("p", {
						class: "faint",
						children: [a$4.isStack ? count(a$4.services.length, "service") : "no stack", a$4.target > 0 && `, ${a$4.running} of ${count(a$4.target, "task")}`]
					}),
					a(PreviewNote, { services: a$4.services })
				] })]
			}),
			a("div", {
				role: "cell",
				"data-title": "Addresses",
				children: a("div", { children: a(Addresses, { application: a$4 }) })
			}),
			a("div", {
				role: "cell",
				"data-title": "Version",
				children: !a$4.isStack ? a("div", { children: a$4.services[0]?.Image }) : !a$4.deploys ? unknown : !Current ? a("span", {
					class: "faint",
					children: "none yet"
				}) : a("div", { children: [
					a("a", {
						href: `${link}?tab=history`,
						children: ["version ", Current.Number]
					}),
					" ",
					Current.Commit && a("p", {
						class: "faint",
						children: Current.Commit
					})
				] })
			}),
			a("div", {
				role: "cell",
				"data-title": "Last deploy",
				children: !a$4.isStack ? a("span", {
					class: "faint",
					children: "–"
				}) : !a$4.deploys ? unknown : Latest && result && a("div", { children: [
					a("a", {
						class: result.kind === "off" ? "soft" : result.kind,
						href: `${link}?tab=${Latest.State ? "deploy" : "history"}`,
						children: result.text
					}),
					" ",
					a(Ago, { time: Latest.Time }),
					Latest.Author && a("p", {
						class: "faint",
						children: ["by ", Latest.Author]
					})
				] })
			}),
			a("div", {
				role: "cell",
				"data-title": "Data",
				children: hasData ? a("div", { children: a(Data, {
					application: a$4,
					now
				}) }) : unknown
			}),
			(a$4.problems.length > 0 || Errors.length > 0) && a("div", {
				role: "cell",
				class: "findings",
				children: [a$4.problems.length > 0 && a(ProblemLines, { list: a$4.problems }), Errors[0] && a("p", {
					class: "lines",
					children: [a(Mark, {
						kind: "failed",
						label: ""
					}), a("span", { children: [
						"The deploy failed: ",
						Errors[0],
						" ",
						a("span", {
							class: "links",
							children: a("a", {
								href: `${link}?tab=deploy`,
								children: "steps"
							})
						})
					] })]
				})]
			})
		]
	});
}
function Addresses({ application: { hosts, ports } }) {
	if (hosts.length + ports.length === 0) return a("span", {
		class: "faint",
		children: "none"
	});
	return a($, { children: [
		hosts.toSorted((a, b) => Number(!a.obstacle) - Number(!b.obstacle)).slice(0, MAX_ITEMS).map((h) => a("p", { children: [
			a(HostLink, {
				address: h.address,
				plain: isOnlyPlain(h)
			}),
			" ",
			h.obstacle && a("a", {
				class: h.kind === "failed" ? "failed" : "waiting",
				href: hostHref(h),
				children: h.obstacle
			})
		] }, `${h.address} ${h.service}`)),
		hosts.length > MAX_ITEMS && a("p", { children: a("a", {
			href: href("hosts"),
			children: [hosts.length - MAX_ITEMS, " more"]
		}) }),
		ports.length > 0 && a("p", {
			class: "soft",
			children: [
				ports.length > 1 ? "ports" : "port",
				" ",
				ports.slice(0, MAX_ITEMS).join(", "),
				" ",
				ports.length > MAX_ITEMS && a("a", {
					href: `${href("networks")}?tab=ports`,
					children: [
						"and ",
						ports.length - MAX_ITEMS,
						" more"
					]
				})
			]
		})
	] });
}
function Data({ application: { volumes, risks }, now }) {
	const kept = volumes.filter((v) => !v.IsPreview);
	if (risks.length === 0 && kept.length === 0) return a("span", {
		class: "faint",
		children: volumes.length > 0 ? PREVIEW.text : "no volumes"
	});
	if (risks.length === 0) return a($, { children: [a("a", {
		class: "running",
		href: href("volumes"),
		children: "safe"
	}), a("p", {
		class: "faint",
		children: safety(kept, now)
	})] });
	return a($, { children: [risks.slice(0, MAX_ITEMS).map((r) => a("p", { children: [
		r.volume ? a("a", {
			href: href("volumes", r.volume),
			children: r.name
		}) : r.name,
		": ",
		a("span", {
			class: r.kind,
			children: r.text
		})
	] }, r.volume ?? r.name)), risks.length > MAX_ITEMS && a("p", { children: a("a", {
		href: href("volumes"),
		children: [risks.length - MAX_ITEMS, " more"]
	}) })] });
}
// src/core/events.ts
var UPDATES = {
	updating: ["starting", "update started"],
	paused: ["failed", "update paused"],
	completed: ["running", "updated"],
	rollback_started: ["waiting", "rollback started"],
	rollback_paused: ["failed", "rollback paused"],
	rollback_completed: ["waiting", "rolled back"]
};
var NODE_CHANGES = {
	drain: "is being drained",
	pause: "is paused",
	manager: "is now a manager",
	worker: "is now a worker",
	changed: "has changed"
};
var imageName = (image) => image.replace(/@.*/, "").replace(/.*\//, "");
var attributesOf = (event) => event.Actor?.Attributes ?? {};
var timeOf = (event) => (event.timeNano ?? 0) / 1e9;
function ofUpdate(a) {
	if (a["rollback"]) return [
		"failed",
		a["rollback"],
		""
	];
	const parts = [];
	if (a["image.new"]) parts.push(imageName(a["image.new"]));
	if (a["replicas.new"]) parts.push(`${a["replicas.old"]} → ${a["replicas.new"]} tasks${a["cause"] ? `: ${a["cause"]}` : ""}`);
	const known = UPDATES[a["updatestate.new"] ?? ""];
	if (known && parts.length === 0 && !a["client"]) return [
		known[0],
		known[1],
		""
	];
	return [
		"running",
		parts.join(", ") || "settings changed",
		a["image.new"] ? imageName(a["image.new"]) : a["replicas.new"] ? `${a["replicas.new"]} tasks` : "updated"
	];
}
function ofFailover({ from, to, missing }) {
	if (missing === "0s") return [
		"waiting",
		`moved from ${from} to its standby on ${to}, without a loss`,
		"moved"
	];
	return [
		"failed",
		`failover from ${from} to its standby on ${to}: up to ${missing?.replace("s", " s")} of changes are lost`,
		"failover"
	];
}
function ofNode(a) {
	const state = a["state.new"];
	if (state) return [
		state === "ready" ? "running" : "lost",
		`is ${state}`,
		state
	];
	if (a["network.new"]) return a["network.new"] === "ok" ? [
		"running",
		"is no longer cut off",
		""
	] : [
		"lost",
		"is cut off from most other nodes",
		"cut off"
	];
	if (a["disk.new"] === "ok") return [
		"running",
		a["disk.old"] === "failing" ? "its disk works again" : "its disk has space again",
		""
	];
	if (a["disk.new"]) return [
		"failed",
		`its disk is ${a["disk.new"]}`,
		`disk ${a["disk.new"]}`
	];
	const next = a["availability.new"] ?? a["role.new"] ?? "changed";
	return [
		"running",
		NODE_CHANGES[next] ?? `is now ${next}`,
		next
	];
}
function words$1({ Type, Action }, a) {
	const error = shortError(a["error"] ?? "");
	const volumes = a["volumes"]?.replaceAll(",", ", ");
	switch (`${Type} ${Action}`) {
		case "task fail":
		case "task reject": return [
			"failed",
			`${withoutId(a["name"] ?? "")} failed${a["node"] ? ` on ${a["node"]}` : ""}: ${error}`,
			""
		];
		case "volume backup_fail": return [
			"failed",
			`the backup of ${a["name"]} failed: ${error}`,
			""
		];
		case "volume backup_overdue": return [
			"failed",
			`the last backup of ${a["name"]} is too old`,
			""
		];
		case "stack deploy":
			if (a["cause"] === "protect") return [
				"running",
				"follows the new settings of the protection",
				""
			];
			return [
				"running",
				a["restores"] ? `rolled back to version ${a["restores"]}` : `deployed${a["commit"] ? ` commit ${a["commit"]}` : ""}`,
				""
			];
		case "stack deploy_fail": return [
			"failed",
			`the deploy failed: ${error}`,
			""
		];
		case "stack key_add":
		case "stack key_remove": return [
			"running",
			`the key ${a["comment"] ?? a["key"]} was ${Action === "key_add" ? "added" : "removed"}`,
			""
		];
		case "service move": return [
			"running",
			`${volumes} moved from ${a["from"]} to ${a["to"]}`,
			"moved"
		];
		case "service restore": return [
			"waiting",
			`${volumes} restored on ${a["to"]}${a["backup"] ? ` from the backup of ${moment(seconds(a["backup"]))}` : ""}`,
			"restored"
		];
		case "service move_fail":
		case "service restore_fail": return [
			"failed",
			`the ${Action.replace("_fail", "")} of ${volumes} was taken back: ${error}`,
			""
		];
		case "service create": return [
			"running",
			"created",
			"created"
		];
		case "service update": return ofUpdate(a);
		case "service failover": return ofFailover(a);
		case "service other-files": return [
			a["accepted"] === "true" ? "waiting" : "failed",
			`started on ${a["to"]} without the files that ${a["from"]} had in ${a["volume"]}`,
			"other files"
		];
		case "node update": return ofNode(a);
		case "service remove":
		case "node remove": return [
			"off",
			"removed",
			""
		];
		default: return [
			"off",
			Action,
			""
		];
	}
}
function happening(event) {
	const a = attributesOf(event);
	const [kind, text, mark] = words$1(event, a);
	return {
		time: timeOf(event),
		kind,
		text,
		client: a["author"] ?? a["client"] ?? "",
		mark
	};
}
var INCIDENT = /^(failover|other-files|deploy_fail|backup_|restore|move_fail)/;
var INCIDENT_TIME = 86400;
function latest(events, stackOf, now, max) {
	const [incidents, others] = [[], []];
	const deploys = new Map();
	const seen = new Set();
	for (const event of events.toReversed()) {
		const a = attributesOf(event);
		const type = event.Type === "stack" || event.Type === "node" ? event.Type : "service";
		const name = a["service"] ?? a["name"] ?? "";
		const change = {
			...happening(event),
			type,
			name
		};
		const isIncident = INCIDENT.test(event.Action);
		if (type === "stack" && a["started"]) deploys.set(name, seconds(a["started"]));
		if (type === "service" && !isIncident) {
			const stack = stackOf(name) ?? [...deploys.keys()].find((stack) => name.startsWith(`${stack}_`));
			if (change.time >= (deploys.get(stack ?? "") ?? 1e400)) continue;
		}
		const key = event.Type === "task" ? `task ${name}` : event.Type === "volume" ? `volume ${a["name"]}` : "";
		if (seen.has(key)) continue;
		if (key) seen.add(key);
		(isIncident && now - change.time < INCIDENT_TIME ? incidents : others).push(change);
	}
	return [...incidents, ...others].slice(0, max).sort((a, b) => b.time - a.time);
}
function concerns(event, type, id, name) {
	return event.Type === "task" || event.Action.startsWith("backup_") ? event.Actor?.Attributes?.[type] === name : event.Type === type && event.Actor?.ID === id;
}
// src/home/latest.tsx
var MAX_LINES$1 = 12;
var OVERLAP = 60;
function timeline() {
	let known = [];
	let since = 1;
	const read = async (path, signal) => {
		const until = now();
		const events = known.filter((event) => timeOf(event) < since);
		await stream(`${path}?since=${since}&until=${until.toFixed(3)}`, (event) => events.push(event), signal);
		known = events.slice(-2e3);
		since = Math.floor(until - OVERLAP);
		return known;
	};
	return {
		read,
		pause: 2e3,
		isSmall: true
	};
}
function Latest() {
	const { value, error } = usePolled("/skep/v1/timeline", A(timeline, []));
	const stacks = A(() => new Map([...store.Services.values()].map((s) => [s.Name, s.Stack ?? ""])), [value]);
	const found = A(() => latest(value ?? [], (service) => stacks.get(service), now(), MAX_LINES$1), [stacks]);
	if (found.length === 0 && !error) return null;
	const exists = ({ type, name }) => type === "service" ? stacks.has(name) : type === "stack" ? [...stacks.values()].includes(name) : [...store.Nodes.values()].some((n) => n.Name === name);
	return a("section", {
		class: "latest",
		"aria-label": "Latest changes",
		children: [
			a("h2", { children: "Latest changes" }),
			error && a("p", {
				class: "error",
				role: "alert",
				children: ["This may be out of date: ", error]
			}),
			a("ul", { children: found.map((change, i) => a("li", { children: [
				a(Mark, {
					kind: change.kind,
					label: ""
				}),
				a(Ago, { time: change.time }),
				a("span", {
					class: "sentence",
					children: [
						exists(change) ? a("a", {
							href: href(`${change.type}s`, change.name),
							children: a("b", { children: change.name })
						}) : a("b", { children: change.name }),
						change.text.startsWith("is ") ? " " : ": ",
						change.text,
						" ",
						change.client && a("span", {
							class: "faint",
							children: ["· by ", change.client]
						})
					]
				})
			] }, i)) })
		]
	});
}
// src/home/screen.tsx
function Home() {
	useStore("Services");
	const isEmpty = store.Services.size === 0;
	return a("div", {
		class: "home",
		children: [
			!isEmpty && a("div", {
				class: "answers",
				children: a(Answers, {})
			}),
			a(Problems, { find: nodeProblems }),
			isEmpty ? a("div", {
				class: "empty",
				children: [
					a(FirstService, {}),
					a("p", { children: "To deploy an application, run this next to its Compose file:" }),
					a(Copy, { text: "skep up" })
				]
			}) : a(Applications, {}),
			a(Latest, {})
		]
	});
}
// \0vite/preload-helper.js
var scriptRel = (function detectScriptRel() {
	const relList = typeof document !== "undefined" && document.createElement("link").relList;
	return relList && relList.supports && relList.supports("modulepreload") ? "modulepreload" : "preload";
})();
var assetsURL = function(dep) {
	return "/ui/" + dep;
};
var seen = {};
var failedCssLinks = {};
var isCssPreloadUrl = function isCssPreloadUrl(url) {
	return url.pathname.endsWith(".css");
};
var preloadOnce = function preloadOnce(seen, href, preload) {
	if (href in seen) return seen[href];
	const promise = preload();
	if (!promise) {
		seen[href] = void 0;
		return;
	}
	const preloadPromise = promise.then(() => {
		seen[href] = void 0;
	}, (err) => {
		delete seen[href];
		throw err;
	});
	seen[href] = preloadPromise;
	return preloadPromise;
};
var __vitePreload = function preload(baseModule, deps, importerUrl) {
	let promise = Promise.resolve();
	if (deps && deps.length > 0) {
		let preloadedHrefs;
		const cspNonceMeta = document.querySelector("meta[property=csp-nonce]");
		const cspNonce = cspNonceMeta?.nonce || cspNonceMeta?.getAttribute("nonce");
		function allSettled(promises) {
			return Promise.all(promises.map((p) => Promise.resolve(p).then((value) => ({
				status: "fulfilled",
				value
			}), (reason) => ({
				status: "rejected",
				reason
			}))));
		}
		function importMetaResolve(specifier) {
			if (import.meta.resolve) return new URL(import.meta.resolve(specifier));
			return new URL(specifier, import.meta.url);
		}
		promise = allSettled(deps.map((depString) => {
			depString = assetsURL(depString, importerUrl);
			const dep = importMetaResolve(depString);
			const isCss = isCssPreloadUrl(dep);
			return preloadOnce(seen, dep.href, () => {
				if (preloadedHrefs === void 0) {
					preloadedHrefs = {
						all: new Set(),
						styles: new Set()
					};
					const links = document.getElementsByTagName("link");
					for (let i = links.length - 1; i >= 0; i--) {
						const link = links[i];
						preloadedHrefs.all.add(link.href);
						if (link.rel === "stylesheet") preloadedHrefs.styles.add(link.href);
					}
				}
				const preloadedHrefSet = isCss ? preloadedHrefs.styles : preloadedHrefs.all;
				const failedCssLink = isCss ? failedCssLinks[dep.href] : void 0;
				if (!failedCssLink && preloadedHrefSet.has(dep.href)) return;
				const link = document.createElement("link");
				link.rel = isCss ? "stylesheet" : scriptRel;
				if (!isCss) link.as = "script";
				link.crossOrigin = "";
				link.href = dep.href;
				if (cspNonce) link.setAttribute("nonce", cspNonce);
				if (failedCssLink) delete failedCssLinks[dep.href];
				if (failedCssLink?.isConnected) failedCssLink.replaceWith(link);
				else document.head.appendChild(link);
				if (isCss) return new Promise((res, rej) => {
					const handleSettle = (e) => {
						link.removeEventListener("load", handleSettle);
						link.removeEventListener("error", handleSettle);
						if (e.type === "error") {
							failedCssLinks[dep.href] = link;
							rej(new Error(`Unable to preload CSS for ${dep}`));
						} else res(e);
					};
					link.addEventListener("load", handleSettle);
					link.addEventListener("error", handleSettle);
				});
			});
		}).filter((p) => p !== void 0));
	}
	function handlePreloadError(err) {
		const e = new Event("vite:preloadError", { cancelable: true });
		e.payload = err;
		window.dispatchEvent(e);
		if (!e.defaultPrevented) throw err;
	}
	return promise.then((res) => {
		for (const item of res || []) {
			if (item.status !== "rejected") continue;
			handlePreloadError(item.reason);
		}
		return baseModule().catch(handlePreloadError);
	});
};
// src/parts/later.tsx
var details$1 = () => again(() => __vitePreload(() => import("./details.js").then((n) => n.t), []));
function later$1(load, pick) {
	let loaded;
	return (props) => {
		const [, draw] = s(0);
		const [error, setError] = s("");
		y(() => {
			if (loaded) return;
			load().then((module) => {
				loaded = pick(module);
				draw((n) => n + 1);
			}, (cause) => setError(String(cause)));
		}, []);
		const Found = loaded;
		if (Found) return a(Found, { ...props });
		return error ? a("div", {
			class: "empty",
			children: [a("h1", { children: "This part could not be loaded" }), a("p", { children: ["Reload the page. ", error] })]
		}) : a("div", {
			class: "empty",
			"aria-busy": "true"
		});
	};
}
// src/screens.tsx
var loadDetails = () => void details$1().catch(() => {});
var ThisHost = later$1(details$1, (m) => m.ThisHost);
var Cluster = later$1(details$1, (m) => m.Cluster);
var Services = later$1(details$1, (m) => m.Services);
var Nodes = later$1(details$1, (m) => m.Nodes);
var Keys = later$1(details$1, (m) => m.Keys);
var NodeScreen = later$1(details$1, (m) => m.NodeScreen);
var ServiceScreen = later$1(details$1, (m) => m.ServiceScreen);
var StacksScreen = later$1(details$1, (m) => m.StacksScreen);
var StackScreen = later$1(details$1, (m) => m.StackScreen);
var Networks = later$1(details$1, (m) => m.Networks);
var Secrets = later$1(details$1, (m) => m.Secrets);
var Configs = later$1(details$1, (m) => m.Configs);
var Events = later$1(details$1, (m) => m.Events);
var LogsScreen = later$1(details$1, (m) => m.LogsScreen);
var Hosts = later$1(details$1, (m) => m.Hosts);
var HostScreen = later$1(details$1, (m) => m.HostScreen);
var Volumes = later$1(details$1, (m) => m.Volumes);
var VolumeScreen = later$1(details$1, (m) => m.VolumeScreen);
var Failures = later$1(details$1, (m) => m.Failures);
var SCREENS = [
	{
		path: "",
		title: "Applications",
		list: Home,
		key: "a",
		nav: true,
		phone: true
	},
	{
		path: "map",
		title: "Map",
		list: Cluster,
		key: "c",
		nav: true,
		phone: true
	},
	{
		path: "services",
		title: "Services",
		list: () => a(Services, {}),
		item: ({ path }) => a(ServiceScreen, { name: path[0] ?? "" }),
		key: "s",
		nav: true,
		phone: true,
		count: () => store.Services.size
	},
	{
		path: "stacks",
		title: "Stacks",
		list: StacksScreen,
		item: ({ path }) => a(StackScreen, { name: path[0] ?? "" }),
		key: "t",
		below: ""
	},
	{
		path: "nodes",
		title: "Nodes",
		list: Nodes,
		item: NodeScreen,
		key: "n",
		nav: true,
		phone: true,
		count: () => store.Nodes.size
	},
	{
		path: "hosts",
		title: "Host names",
		list: Hosts,
		item: ({ path }) => a(HostScreen, { address: path.join("/") }),
		key: "o",
		nav: true
	},
	{
		path: "volumes",
		title: "Volumes",
		list: Volumes,
		item: ({ path }) => a(VolumeScreen, { name: path[0] ?? "" }),
		key: "v",
		nav: true
	},
	{
		path: "networks",
		title: "Networks",
		list: Networks,
		key: "w",
		nav: true
	},
	{
		path: "secrets",
		title: "Secrets",
		list: Secrets,
		key: "p",
		nav: true
	},
	{
		path: "configs",
		title: "Configs",
		list: Configs,
		key: "f",
		nav: true
	},
	{
		path: "events",
		title: "Events",
		list: Events,
		key: "e",
		nav: true,
		alone: true
	},
	{
		path: "this-host",
		title: "This host",
		list: ThisHost,
		key: "h",
		nav: true,
		alone: true
	},
	{
		path: "keys",
		title: "Keys of pipelines",
		list: () => a(Keys, {}),
		below: ""
	},
	{
		path: "logs",
		title: "Logs",
		list: LogsScreen
	},
	{
		path: "failures",
		title: "Hosts that may not fail",
		list: Failures
	}
];
// src/terminal/open.ts
function terminalUrl(task) {
	return href("terminal", task);
}
function openTerminal(task) {
	window.open(terminalUrl(task), `skep-shell-${task}`);
}
function shell(service) {
	const task = [...store.tasksOf(service.ID).values()].find((t) => t.State === "running" && wanted(t));
	if (task) openTerminal(task.ID);
	else toast(`No task of ${service.Name} runs at present.`);
}
// src/actions/node.tsx
var Drain = later$1(details$1, (m) => m.Drain);
var NodeChange = later$1(details$1, (m) => m.NodeChange);
var RemoveNode = later$1(details$1, (m) => m.RemoveNode);
var TEXTS = {
	drain: {
		label: "Drain",
		note: "The node stops the tasks of services, and gets no new ones until it is active again.",
		done: "is being drained"
	},
	pause: {
		label: "Pause",
		note: "The node keeps its tasks and gets no new ones.",
		done: "gets no new tasks"
	},
	active: {
		label: "Activate",
		note: "The node gets tasks again, and volumes can return to their directories on it.",
		done: "is active"
	}
};
async function updateNode(node, change, expected) {
	const found = await get(`/nodes/${node.ID}`);
	if (expected && found.Spec["Availability"] !== expected) throw new Error(`${node.Name} has changed since. Nothing was undone.`);
	await call("POST", `/nodes/${node.ID}/update?version=${found.Version.Index}`, {
		...found.Spec,
		...change
	});
}
async function applyAvailability(node, availability) {
	const before = node.Availability ?? "active";
	const undo = () => void updateNode(node, { Availability: before }, availability).catch((error) => toast(String(error.message ?? error), { bad: true }));
	await updateNode(node, { Availability: availability });
	toast(`${node.Name} ${TEXTS[availability].done}.`, { action: {
		label: "Undo",
		run: undo
	} });
}
function setAvailability(node, availability) {
	openDialog(`${TEXTS[availability].label} ${node.Name}?`, (close) => availability === "drain" ? a(Drain, {
		node,
		close
	}) : a(NodeChange, {
		node,
		availability,
		close
	}));
}
function removeNode(node) {
	openDialog(`Remove ${node.Name} from the swarm?`, (close) => a(RemoveNode, {
		node,
		close
	}));
}
// src/service/changes.tsx
var networkName = (id) => store.Networks.get(id)?.Name ?? id;
var NAMES$1 = {
	network: networkName,
	node: nodeName
};
function Changes({ list, none }) {
	if (list.length === 0) return a("p", {
		class: "soft",
		children: none
	});
	return a("table", {
		class: "d-changes",
		"aria-label": "Changes",
		children: a("tbody", { children: list.map((c, i) => a("tr", { children: [a("th", {
			scope: "row",
			children: c.name
		}), a("td", { children: [
			c.note,
			c.old && a("del", { children: c.old }),
			c.old && c.new && a("span", {
				class: "faint",
				"aria-hidden": "true",
				children: " → "
			}),
			c.new && a("ins", { children: c.new })
		] })] }, `${c.name} ${i}`)) })
	});
}
// src/actions/command.ts
function quote(word) {
	return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}
function docker(...words) {
	return ["docker", ...words.map(quote)].join(" ");
}
function skep(...words) {
	return ["skep", ...words.map(quote)].join(" ");
}
// src/service/facts.ts
var DEFAULT_PERIOD = 5e9;
function period(nanoseconds) {
	let rest = Math.round(Number(nanoseconds ?? 0) / 1e6);
	if (!rest) return "0 s";
	const parts = [];
	for (const [size, unit] of [
		[36e5, "h"],
		[6e4, "min"],
		[1e3, "s"],
		[1, "ms"]
	]) {
		const whole = Math.floor(rest / size);
		if (whole) parts.push(`${whole} ${unit}`);
		rest -= whole * size;
	}
	return parts.join(" ");
}
var Reader = class {
	facts = [];
	rest;
	constructor(spec) {
		this.rest = structuredClone(spec);
	}
	take(...path) {
		const name = path.pop() ?? "";
		const parent = at(this.rest, ...path);
		const value = parent?.[name];
		if (parent && typeof parent === "object") delete parent[name];
		return value;
	}
	list(...path) {
		const value = this.take(...path);
		return Array.isArray(value) ? value : [];
	}
	map(...path) {
		const value = this.take(...path);
		return value && typeof value === "object" ? Object.entries(value).map(([k, v]) => [k, text(v)]) : [];
	}
	add(group, name, value) {
		const shown = text(value);
		if (shown !== "") this.facts.push({
			group,
			name,
			value: shown
		});
	}
};
function facts(spec, network = (id) => id) {
	const r = new Reader(spec);
	container(r);
	scale(r);
	access(r, network);
	resources(r);
	files(r);
	rollout(r, "Update", "UpdateConfig");
	rollout(r, "Rollback", "RollbackConfig");
	health(r);
	for (const [name, value] of r.map("Labels")) r.add("Labels", name, value || "\"\"");
	for (const [name, value] of r.map("TaskTemplate", "ContainerSpec", "Labels")) r.add("Container labels", name, value || "\"\"");
	r.take("TaskTemplate", "ForceUpdate");
	if (at(r.rest, "TaskTemplate", "Runtime") === "container") r.take("TaskTemplate", "Runtime");
	if (at(r.rest, "TaskTemplate", "ContainerSpec", "Isolation") === "default") r.take("TaskTemplate", "ContainerSpec", "Isolation");
	r.take("Name");
	others(r, r.rest, "");
	return r.facts;
}
var CONTAINER$1 = ["TaskTemplate", "ContainerSpec"];
function container(r) {
	const take = (name) => r.take(...CONTAINER$1, name);
	const group = "Container";
	r.add(group, "image", shortImage(text(take("Image"))));
	r.add(group, "command", words(r.list(...CONTAINER$1, "Command")));
	r.add(group, "arguments", words(r.list(...CONTAINER$1, "Args")));
	r.add(group, "working directory", take("Dir"));
	r.add(group, "user", take("User"));
	r.add(group, "hostname", take("Hostname"));
	r.add(group, "init process", take("Init"));
	r.add(group, "read-only", take("ReadOnly") === true ? "yes" : "");
	r.add(group, "terminal", take("TTY") === true ? "yes" : "");
	r.add(group, "stop signal", take("StopSignal"));
	const grace = take("StopGracePeriod");
	r.add(group, "stop grace period", grace === void 0 ? "" : period(grace));
	for (const entry of r.list(...CONTAINER$1, "Env")) {
		const [name = "", ...value] = text(entry).split("=");
		r.add("Environment", name, value.join("=") || "\"\"");
	}
}
function words(list) {
	return list.map((w) => quote(text(w))).join(" ");
}
function scale(r) {
	const group = "Scale";
	const mode = r.take("Mode") ?? {};
	if (mode["Global"]) r.add(group, "mode", "global: one task on every node");
	else if (mode["GlobalJob"]) r.add(group, "mode", "global job: once on every node");
	else if (mode["ReplicatedJob"]) {
		r.add(group, "mode", "job");
		r.add(group, "completions", at(mode, "ReplicatedJob", "TotalCompletions") ?? 1);
		r.add(group, "max concurrent", at(mode, "ReplicatedJob", "MaxConcurrent"));
	} else r.add(group, "replicas", at(mode, "Replicated", "Replicas") ?? 1);
	const placement = (name) => r.list("TaskTemplate", "Placement", name);
	for (const rule of placement("Constraints")) r.add(group, `constraint ${text(rule).split(/\s*[!=]=/)[0]}`, rule);
	const spread = placement("Preferences").map((p) => at(p, "Spread", "SpreadDescriptor")).filter(Boolean);
	r.add(group, "spread over", spread.join(", then "));
	r.add(group, "max replicas per node", r.take("TaskTemplate", "Placement", "MaxReplicas") || "");
	r.take("TaskTemplate", "Placement", "Platforms");
	const policy = r.take("TaskTemplate", "RestartPolicy") ?? {};
	const condition = text(policy["Condition"] || "any");
	const job = mode["ReplicatedJob"] || mode["GlobalJob"];
	const attempts = policy["MaxAttempts"] ? `, ${policy["MaxAttempts"]} times at most` : "";
	const window = policy["Window"] ? ` in ${period(policy["Window"])}` : "";
	const names = {
		any: "always",
		"on-failure": "after a failure",
		none: "never"
	};
	if (!job || policy["Condition"]) {
		const delay = condition === "none" ? "" : `, after ${period(policy["Delay"] ?? DEFAULT_PERIOD)}`;
		r.add(group, "restart", (names[condition] ?? condition) + delay + attempts + window);
	}
}
function access(r, network) {
	const group = "Network";
	for (const port of r.list("EndpointSpec", "Ports")) {
		const protocol = text(at(port, "Protocol") || "tcp");
		const host = at(port, "PublishMode") === "host" ? " on the task's node only" : "";
		r.add(group, `port ${text(at(port, "TargetPort"))}/${protocol}`, `published as ${text(at(port, "PublishedPort") || "a free port")}${host}`);
	}
	const mode = r.take("EndpointSpec", "Mode");
	if (mode && mode !== "vip") r.add(group, "addresses in DNS", mode === "dnsrr" ? "one for each task" : mode);
	for (const entry of [...r.list("TaskTemplate", "Networks"), ...r.list("Networks")]) {
		const aliases = at(entry, "Aliases");
		r.add(group, `network ${network(text(at(entry, "Target")))}`, Array.isArray(aliases) && aliases.length > 0 ? `as ${aliases.join(", ")}` : "connected");
	}
	for (const host of r.list(...CONTAINER$1, "Hosts")) r.add(group, `host ${text(host).split(/\s+/)[1] ?? ""}`, text(host).split(/\s+/)[0]);
}
function resources(r) {
	for (const [key, word] of [["Reservations", "reservation"], ["Limits", "limit"]]) {
		const cpus = Number(r.take("TaskTemplate", "Resources", key, "NanoCPUs") ?? 0) / 1e9;
		const memory = Number(r.take("TaskTemplate", "Resources", key, "MemoryBytes") ?? 0);
		if (cpus) r.add("Resources", `CPU ${word}`, `${cpus} ${cpus === 1 ? "core" : "cores"}`);
		if (memory) r.add("Resources", `memory ${word}`, bytes(memory));
	}
}
function files(r) {
	const group = "Files";
	for (const mount of r.list(...CONTAINER$1, "Mounts")) {
		const source = text(at(mount, "Source") || (at(mount, "Type") === "volume" ? "a new volume" : ""));
		const write = at(mount, "ReadOnly") ? ", read-only" : "";
		r.add(group, `mount ${text(at(mount, "Target"))}`, `${text(at(mount, "Type") || "bind")} ${source.replace(/^(sha256:\w{12})\w+$/, "$1")}`.trim() + write);
	}
	for (const [key, kind] of [["Secrets", "Secret"], ["Configs", "Config"]]) for (const entry of r.list(...CONTAINER$1, key)) {
		const name = text(at(entry, `${kind}Name`));
		r.add(group, `${kind.toLowerCase()} ${name}`, `as ${text(at(entry, "File", "Name") || name)}`);
	}
}
function rollout(r, group, key) {
	const { Parallelism = 1, Delay = 0, FailureAction = "pause", Monitor, MaxFailureRatio = 0, Order = "stop-first" } = r.take(key) ?? {};
	const pace = Parallelism === 0 ? "all at once" : `${text(Parallelism)} at a time`;
	const order = Order === "start-first" ? "the new task starts first" : "the old task stops first";
	if (pace === "1 at a time" && !Delay && FailureAction === "pause" && !MaxFailureRatio && Order === "stop-first" && (!Monitor || Monitor === DEFAULT_PERIOD)) return;
	r.add(group, "parallelism", Delay ? `${pace}, ${period(Delay)} apart` : pace);
	r.add(group, "order", order);
	r.add(group, "on failure", FailureAction);
	r.add(group, "max failure ratio", MaxFailureRatio ? `${Math.round(Number(MaxFailureRatio) * 100)}%` : "");
	r.add(group, "monitoring period", period(Monitor || DEFAULT_PERIOD));
}
function health(r) {
	const check = r.take(...CONTAINER$1, "Healthcheck");
	if (!check) return;
	const test = Array.isArray(check["Test"]) ? check["Test"] : [];
	r.add("Health check", "command", test[0] === "NONE" ? "none" : test[0] === "CMD-SHELL" ? test[1] : words(test.slice(1)));
	for (const [key, name] of [
		["Interval", "interval"],
		["Timeout", "timeout"],
		["StartPeriod", "start period"],
		["StartInterval", "start interval"]
	]) if (check[key]) r.add("Health check", name, period(check[key]));
	r.add("Health check", "retries", check["Retries"] || "");
}
function others(r, value, path) {
	if (value === null || value === void 0 || value === "" || value === 0 || value === false) return;
	if (typeof value !== "object") return r.add("Other", path, value);
	if (Array.isArray(value)) {
		if (value.length > 0) r.add("Other", path, value.every((v) => typeof v === "string") ? value.join(", ") : JSON.stringify(value));
		return;
	}
	for (const [name, inner] of Object.entries(value)) others(r, inner, path ? `${path}.${name}` : name);
}
// src/service/differences.ts
var CONTAINER = ["TaskTemplate", "ContainerSpec"];
var INTERNAL = /^com\.(docker\.stack|skep)\.(?!shared-paths$|can-be-busy$)/;
var HASH = /[_-][0-9a-f]{8}$/;
var DIGEST = "com.skep.up.files";
var SENT = "a file of the project";
var FILE_CHANGED = "has changed";
var KEYS = {
	Container: ["", {
		command: "entrypoint",
		arguments: "command",
		"working directory": "working_dir",
		"init process": "init",
		"read-only": "read_only",
		terminal: "tty"
	}],
	Environment: ["environment: "],
	Scale: ["deploy.", {
		"spread over": "placement.preferences",
		"max replicas per node": "placement.max_replicas_per_node",
		restart: "restart_policy"
	}],
	Network: ["", { "addresses in DNS": "deploy.endpoint_mode" }],
	Resources: ["deploy.resources.", {
		"CPU limit": "limits.cpus",
		"memory limit": "limits.memory",
		"CPU reservation": "reservations.cpus",
		"memory reservation": "reservations.memory"
	}],
	Update: ["deploy.update_config.", {
		"on failure": "failure_action",
		"monitoring period": "monitor"
	}],
	Rollback: ["deploy.rollback_config.", {
		"on failure": "failure_action",
		"monitoring period": "monitor"
	}],
	"Health check": ["healthcheck.", { command: "test" }],
	Labels: ["deploy.labels: "],
	"Container labels": ["labels: "]
};
var LISTS = {
	port: "ports",
	network: "networks",
	host: "extra_hosts",
	constraint: "deploy.placement.constraints"
};
var FIELDS = {
	CapabilityAdd: "cap_add",
	CapabilityDrop: "cap_drop",
	Groups: "group_add",
	OpenStdin: "stdin_open",
	"DNSConfig.Nameservers": "dns",
	"DNSConfig.Search": "dns_search",
	"DNSConfig.Options": "dns_opt",
	"LogDriver.Name": "logging.driver",
	"Resources.Limits.Pids": "deploy.resources.limits.pids",
	PidMode: "pid",
	IpcMode: "ipc",
	UTSMode: "uts"
};
var MAPS = {
	"LogDriver.Options": "logging.options",
	Sysctls: "sysctls",
	Annotations: "annotations",
	Tmpfs: "tmpfs"
};
function keyOf(group, name) {
	if (group === "Other") {
		const field = name.replace(/^TaskTemplate\.(ContainerSpec\.)?(HostConfig\.)?/, "");
		const map = Object.keys(MAPS).find((start) => field.startsWith(`${start}.`));
		if (map) return `${MAPS[map]}: ${field.slice(map.length + 1)}`;
		return field.startsWith("Privileges.") ? `security_opt: ${field.slice(11)}` : FIELDS[field] ?? field.replace(/([a-z])([A-Z])/g, "$1_$2").toLowerCase();
	}
	const [start = "", names = {}] = KEYS[group] ?? [];
	if (start.endsWith(": ")) return start + name;
	const [word = "", item] = name.split(/ (.*)/);
	return LISTS[word] ? `${LISTS[word]}: ${item}` : start + (names[name] ?? name.replaceAll(" ", "_"));
}
function settings(spec, names) {
	const labels = spec["Labels"] ?? {};
	const stack = labels["com.docker.stack.namespace"];
	const own = (name) => stack && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
	const added = labels["com.skep.protect"]?.split(",") ?? [];
	const found = new Map();
	for (const { group, name, value } of facts(spec, (id) => own(names.network?.(id) ?? id))) {
		if (group === "Files" || (group === "Labels" || group === "Container labels") && INTERNAL.test(name) || group === "Labels" && added.includes(name)) continue;
		const tie = name === "constraint node.id" && /^node\.id==(\w+)$/.exec(value)?.[1];
		found.set(tie ? "tied to node" : keyOf(group, name), { value: tie ? names.node?.(tie) ?? tie : value });
	}
	const digest = image(spec).includes("sha256:") ? image(spec) : "";
	found.set("image", {
		value: digest.startsWith("sha256:") ? labels["com.docker.stack.image"] ?? "an image without a name" : shortImage(image(spec)),
		content: digest,
		changed: "another image with the same name"
	});
	const protection = [added.includes("skep.volume.copies") && "standby", added.some((label) => label.startsWith("skep.backup")) && `backups in ${labels["skep.backup.to"]}`];
	found.set("skep protect", { value: protection.filter(Boolean).join(", ") });
	found.set("skep stack stop", { value: labels["com.skep.stopped"] === void 0 ? "" : "stopped" });
	mounts(spec, sentFiles(labels), own, found);
	for (const kind of ["Secret", "Config"]) for (const entry of list(spec, `${kind}s`)) {
		const name = text(at(entry, `${kind}Name`));
		const target = text(at(entry, "File", "Name") || name);
		found.set(`${kind.toLowerCase()}s: ${target}`, {
			value: own(name).replace(HASH, ""),
			content: name,
			changed: "its content has changed"
		});
	}
	return found;
}
function list(spec, field) {
	const value = at(spec, ...CONTAINER, field);
	return Array.isArray(value) ? value : [];
}
function sentFiles(labels) {
	try {
		return JSON.parse(labels["com.skep.up.sources"] ?? "[]");
	} catch {
		return [];
	}
}
function mounts(spec, sent, own, found) {
	for (const mount of list(spec, "Mounts")) {
		const [type, source, target] = [
			"Type",
			"Source",
			"Target"
		].map((field) => text(at(mount, field)));
		const mode = at(mount, "ReadOnly") ? ", read-only" : "";
		if (type === "image" && source.startsWith("sha256:")) {
			const file = at(sent, text(at(mount, "ImageOptions", "Subpath")));
			found.set(`volumes: ${target}`, {
				value: text(at(file, 0)) || SENT,
				content: text(at(file, 1)) || source,
				changed: FILE_CHANGED
			});
		} else if (type === "volume") {
			const part = text(at(mount, "VolumeOptions", "Subpath"));
			const name = !source || source.startsWith(`${text(spec["Name"])}-`) && /-[0-9a-f]{8}(-\{\{.*)?$/.test(source) ? "a volume without a name" : own(source).replace(HASH, "");
			found.set(`volumes: ${target}`, {
				value: name + (part && `/${part}`) + mode,
				content: source,
				changed: "another directory with the same name"
			});
		} else found.set(`volumes: ${target}`, { value: (source || type) + mode });
	}
}
function differences(old, next, names = {}) {
	const [before, after] = [old ? settings(old, names) : new Map(), settings(next, names)];
	const out = [];
	for (const name of new Set([...after.keys(), ...before.keys()])) {
		const [was, is] = [before.get(name), after.get(name)];
		if (was?.changed === FILE_CHANGED && is?.changed === FILE_CHANGED && [was.value, is.value].includes(SENT)) {
			const file = is.value === SENT ? was.value : is.value;
			if (at(old, "Labels", DIGEST) !== at(next, "Labels", DIGEST)) out.push({
				name: file === SENT ? name : file,
				old: "",
				new: "",
				note: "this file or another one of the service has changed"
			});
		} else if ((was?.value ?? "") !== (is?.value ?? "")) out.push({
			name,
			old: was?.value ?? "",
			new: is?.value ?? ""
		});
		else if (was?.content && is?.content && was.content !== is.content) out.push(is.changed === FILE_CHANGED ? {
			name: is.value,
			old: "",
			new: "",
			note: FILE_CHANGED
		} : {
			name,
			old: "",
			new: "",
			note: `${name.endsWith(` ${is.value}`) ? "" : `${is.value}: `}${is.changed}`
		});
	}
	return out;
}
// src/actions/forecast.ts
function summary(forecast) {
	const { Starts = [], Stops = [], Waits = [] } = forecast;
	const Moves = (forecast.Moves ?? []).filter((m) => m.From !== m.To);
	const replaced = (forecast.Moves ?? []).length - Moves.length;
	const parts = [];
	const on = (ids) => count(new Set(ids).size, "node");
	if (Moves.length > 0) parts.push(`${count(Moves.length, "task")} ${verb(Moves, "move", "moves")} to ${on(Moves.map((m) => m.To))}`);
	if (replaced > 0) parts.push(`${count(replaced, "task")} ${replaced === 1 ? "is replaced on its node" : "are replaced on their nodes"}`);
	if (Starts.length > 0) parts.push(`${count(Starts.length, "task")} ${verb(Starts, "start", "starts")} on ${on(Starts.map((s) => s.To))}`);
	if (Stops.length > 0) parts.push(`${count(Stops.length, "task")} ${verb(Stops, "stop", "stops")}`);
	const files = Waits.filter((w) => w.NeedsFiles);
	const node = Waits.filter((w) => !w.NeedsFiles);
	if (node.length > 0) parts.push(`${count(node.length, "task")} ${verb(node, "find", "finds")} no suitable node and will wait`);
	if (files.length > 0) parts.push(`${count(files.length, "task")} will wait for the files of ${verb(files, "their", "its")} volumes`);
	const taken = Moves.filter((m) => m.FailsOver);
	if (taken.length > 0) parts.push(`${count(taken.length, "task")} ${verb(taken, "are", "is")} briefly interrupted while ${verb(taken, "their", "its")} volumes follow`);
	const left = Moves.filter((m) => m.Volumes);
	if (left.length > 0) parts.push(`${count(left.length, "task")} ${verb(left, "start", "starts")} there without the files of ${left.length === 1 ? "its" : "their"} volumes`);
	return parts.length > 0 ? `${parts.join("; ")}.` : "No task moves, starts or stops at once.";
}
function verb(list, many, one) {
	return list.length === 1 ? one : many;
}
function details(forecast, names) {
	const task = (t, node) => `${names.service(t.Service)}.${t.Slot || (node ? names.node(node) : "?")}`;
	const lines = [
		...(forecast.Waits ?? []).map((w) => ({
			kind: "waits",
			task: w.Slot ? task(w) : names.service(w.Service),
			detail: w.Reason || "no suitable node"
		})),
		...(forecast.Moves ?? []).map((m) => ({
			kind: m.From === m.To ? "replaced" : "moves",
			task: task(m, m.From),
			detail: m.From === m.To ? `replaced on ${names.node(m.To)}` : `${names.node(m.From)} → ${names.node(m.To)}${m.Volumes ? `, without the files of ${m.Volumes.join(", ")}` : ""}${m.FailsOver ? ", with its volumes" : ""}`
		})),
		...(forecast.Starts ?? []).map((s) => ({
			kind: "starts",
			task: task(s, s.To),
			detail: `on ${names.node(s.To)}`
		})),
		...(forecast.Stops ?? []).map((s) => ({
			kind: "stops",
			task: task(s, s.From),
			detail: `on ${names.node(s.From)}`
		}))
	];
	const rank = {
		waits: 0,
		moves: 1,
		replaced: 2,
		starts: 3,
		stops: 4
	};
	return lines.sort((a, b) => rank[a.kind] - rank[b.kind] || compare(a.task, b.task));
}
// src/actions/preview.tsx
var TYPING = 200;
var MAX_LINES = 100;
var KINDS = {
	waits: "waiting",
	moves: "starting",
	replaced: "starting",
	starts: "running",
	stops: "off"
};
var names = {
	service: (id) => store.Services.get(id)?.Name ?? id,
	node: (id) => store.Nodes.get(id)?.Name ?? (id.slice(0, 12) || "no node")
};
function Preview({ request }) {
	const [state, setState] = s({});
	const key = request && JSON.stringify(request);
	y(() => {
		if (!key) return setState({});
		const abort = new AbortController();
		const timer = setTimeout(() => {
			call("POST", "/skep/v1/forecast", JSON.parse(key), abort.signal).then((forecast) => setState({
				forecast,
				for: key
			}), (error) => abort.signal.aborted || setState({
				error: explain(error),
				for: key
			}));
		}, state.for ? TYPING : 0);
		return () => {
			clearTimeout(timer);
			abort.abort();
		};
	}, [key]);
	if (!key) return null;
	if (state.error) return a("p", {
		class: "d-forecast faint",
		children: state.error
	});
	if (!state.forecast) return a("p", {
		class: "d-forecast faint",
		"aria-busy": "true",
		children: "Computing what will happen…"
	});
	return a(Effects, {
		forecast: state.forecast,
		isOld: state.for !== key
	});
}
function Effects({ forecast, isOld }) {
	const lines = details(forecast, names);
	return a("div", {
		class: isOld ? "d-forecast d-old" : "d-forecast",
		role: "status",
		children: [a("p", { children: summary(forecast) }), lines.length > 0 && a("ul", {
			tabIndex: 0,
			"aria-label": "Tasks",
			children: [lines.slice(0, MAX_LINES).map((l, i) => a("li", { children: [
				a(Mark, {
					kind: KINDS[l.kind],
					label: l.kind
				}),
				" ",
				a("b", { children: l.task }),
				" ",
				a("span", {
					class: l.kind === "waits" ? "waiting" : "soft",
					children: l.detail
				})
			] }, i)), lines.length > MAX_LINES && a("li", {
				class: "faint",
				children: [
					"and ",
					lines.length - MAX_LINES,
					" more"
				]
			})]
		})]
	});
}
function explain(error) {
	return `No forecast: ${error instanceof Error ? error.message : error}`;
}
// src/actions/update.ts
function inspect(id, signal) {
	return get(`/services/${encodeURIComponent(id)}`, signal);
}
async function send(service, spec, rollback = "") {
	const query = `version=${service.Version.Index}&registryAuthFrom=spec${rollback}`;
	await call("POST", `/services/${service.ID}/update?${query}`, spec);
}
async function change(id, edit) {
	const service = await inspect(id);
	await send(service, await edit(service.Spec));
	return service;
}
async function rollBackNow(id) {
	const service = await inspect(id);
	await send(service, service.Spec, "&rollback=previous");
	return service;
}
async function offerUndo(row, text, before) {
	let after;
	try {
		after = JSON.stringify((await inspect(row.ID)).Spec);
	} catch {
		return toast(text);
	}
	const undo = async () => {
		const now = await inspect(row.ID);
		if (JSON.stringify(now.Spec) !== after) throw new Error(`${row.Name} has changed since. Nothing was undone.`);
		await send(now, before.Spec);
		toast(`${row.Name}: the previous settings are restored.`);
	};
	toast(text, { action: {
		label: "Undo",
		run: () => void undo().catch((e) => toast(String(e.message ?? e), { bad: true }))
	} });
}
async function pinned(spec, name) {
	const full = tagged(name);
	if (full.includes("@")) return {
		spec: withImage(spec, full),
		warning: ""
	};
	try {
		const digest = at(await get(`/distribution/${full.split("/").map(encodeURIComponent).join("/")}/json`), "Descriptor", "digest");
		if (typeof digest === "string" && digest.startsWith("sha256:")) return {
			spec: withImage(spec, `${full}@${digest}`),
			warning: ""
		};
	} catch {}
	const now = image(withImage(spec, full));
	return {
		spec: withImage(spec, full),
		warning: `No registry reported a digest for ${now}. Nodes may run different versions of it.`
	};
}
// src/actions/service.tsx
var MAX_FORECAST = 1e4;
function canScale(row) {
	return (row.Mode ?? "replicated") === "replicated";
}
function scaleService(row, wanted) {
	openDialog(`Scale ${row.Name}`, (close) => a(Scale, {
		row,
		close,
		wanted: wanted ?? row.Replicas ?? 0
	}));
}
function Scale({ row, close, wanted }) {
	const [input, setInput] = s(String(wanted));
	const now = store.Services.get(row.ID)?.Replicas ?? 0;
	const next = /^\d{1,6}$/.test(input) ? Number(input) : void 0;
	const run = async () => {
		if (next === void 0) return;
		const before = await change(row.ID, (spec) => scaled(spec, next));
		await offerUndo(row, `${row.Name} is set to ${count(next, "replica")}, before ${now}.`, before);
	};
	const step = (by) => setInput(String(Math.max(0, (next ?? now) + by)));
	return a(Confirm, {
		title: `Scale ${row.Name}`,
		label: "Scale",
		close,
		run,
		disabled: next === void 0 || next === now,
		command: docker("service", "scale", `${row.Name}=${next ?? now}`),
		children: [
			a("div", {
				class: "d-scale",
				children: [
					a("label", {
						class: "field",
						children: [a("span", { children: ["Replicas, now ", now] }), a("input", {
							inputMode: "numeric",
							value: input,
							onInput: (e) => setInput(e.currentTarget.value.trim()),
							ref: first,
							autocomplete: "off"
						})]
					}),
					a("button", {
						type: "button",
						"aria-label": "One less",
						onClick: () => step(-1),
						children: "−"
					}),
					a("button", {
						type: "button",
						"aria-label": "One more",
						onClick: () => step(1),
						children: "+"
					})
				]
			}),
			a(ScaleNote, { id: row.ID }),
			next !== void 0 && next > MAX_FORECAST ? a("p", {
				class: "soft",
				children: [
					"There are no forecasts for more than ",
					count(MAX_FORECAST, "replica"),
					"."
				]
			}) : a(Preview, { request: next === void 0 || next === now ? void 0 : {
				Service: row.ID,
				Replicas: next
			} })
		]
	});
}
function WithSpec({ row, children }) {
	const [service, setService] = s();
	const [error, setError] = s("");
	y(() => {
		inspect(row.ID).then(setService, (e) => setError(String(e.message ?? e)));
	}, [row.ID]);
	if (error) return a("p", {
		class: "error",
		role: "alert",
		children: error
	});
	return a($, { children: service ? children(service) : a("p", {
		class: "faint",
		"aria-busy": "true",
		children: [
			"Loading ",
			row.Name,
			"…"
		]
	}) });
}
function updateImage(row, wanted) {
	openDialog(`Update the image of ${row.Name}`, (close) => a(WithSpec, {
		row,
		children: (service) => a(Image, {
			row,
			close,
			service,
			wanted: wanted ?? row.Image ?? ""
		})
	}));
}
function Image({ row, close, service, wanted }) {
	const [input, setInput] = s(wanted);
	const name = input.trim();
	const valid = /^\S+$/.test(name);
	const run = async () => {
		let warning = "";
		const before = await change(row.ID, async (spec) => {
			const next = await pinned(spec, name);
			warning = next.warning;
			return next.spec;
		});
		if (warning) toast(warning, { bad: true });
		await offerUndo(row, `${row.Name} is being updated to ${shortImage(tagged(name))}.`, before);
	};
	return a(Confirm, {
		title: `Update the image of ${row.Name}`,
		label: "Update",
		close,
		run,
		disabled: !valid,
		command: docker("service", "update", "--image", name || "IMAGE", row.Name),
		children: [
			a("label", {
				class: "field",
				children: [a("span", { children: ["Image, now ", row.Image] }), a("input", {
					value: input,
					onInput: (e) => setInput(e.currentTarget.value),
					ref: first,
					autocomplete: "off",
					spellcheck: false
				})]
			}),
			a(Pace, { service }),
			a(Preview, { request: valid ? {
				Service: row.ID,
				Spec: withImage(service.Spec, tagged(name))
			} : void 0 })
		]
	});
}
function Pace({ service, back = false }) {
	const group = back ? "Rollback" : "Update";
	const of = facts(service.Spec).filter((f) => f.group === group);
	return a("p", {
		class: "soft",
		children: [
			"Tasks are replaced ",
			of.find((f) => f.name === "parallelism")?.value ?? "1 at a time",
			"; ",
			of.find((f) => f.name === "order")?.value ?? "the old task stops first",
			"."
		]
	});
}
function rollBack(row) {
	openDialog(`Roll back ${row.Name}`, (close) => a(WithSpec, {
		row,
		children: (service) => a(Back, {
			row,
			close,
			service
		})
	}));
}
function Back({ row, close, service }) {
	const previous = service.PreviousSpec;
	const run = async () => {
		const before = await rollBackNow(row.ID);
		await offerUndo(row, `${row.Name} is being rolled back.`, before);
	};
	return a(Confirm, {
		title: `Roll back ${row.Name}?`,
		label: "Roll back",
		close,
		run,
		disabled: !previous,
		command: docker("service", "rollback", row.Name),
		children: previous ? a($, { children: [
			a(Changes, {
				list: differences(service.Spec, previous, NAMES$1),
				none: "The previous settings are the same. Rolling back replaces all tasks."
			}),
			a(Pace, {
				service,
				back: true
			}),
			a(Preview, { request: {
				Service: row.ID,
				Spec: previous
			} })
		] }) : a("p", { children: [row.Name, " has not been updated yet, so there is nothing to return to."] })
	});
}
function restartService(row) {
	openDialog(`Restart ${row.Name}`, (close) => a(WithSpec, {
		row,
		children: (service) => a(Confirm, {
			title: `Restart ${row.Name}?`,
			label: "Restart",
			close,
			command: docker("service", "update", "--force", row.Name),
			run: async () => {
				await change(row.ID, restarted);
				toast(`${row.Name} is being restarted.`);
			},
			children: [
				a("p", { children: "All tasks are replaced by new ones with the same settings." }),
				a(Pace, { service }),
				a(Preview, { request: {
					Service: row.ID,
					Spec: restarted(service.Spec)
				} })
			]
		})
	}));
}
function removeService(row, then) {
	const running = [...store.tasksOf(row.ID).values()].filter((t) => t.State === "running").length;
	openDialog(`Remove ${row.Name}`, (close) => a(Confirm, {
		title: `Remove ${row.Name}?`,
		label: "Remove",
		danger: true,
		close,
		command: docker("service", "rm", row.Name),
		typed: running > 0 ? row.Name : void 0,
		run: async () => {
			await call("DELETE", `/services/${row.ID}`);
			toast(`${row.Name} is removed.`);
			then?.();
		},
		children: [a("p", { children: running > 0 ? `${count(running, "running task")} will be stopped. This cannot be undone.` : "The service has no running tasks. This cannot be undone." }), a(Preview, { request: {
			Service: row.ID,
			Remove: true
		} })]
	}));
}
// src/actions/words.ts
var none = (rest) => rest.length === 0 ? "" : void 0;
var COMMANDS = [
	{
		verb: "scale",
		words: ["scale"],
		kind: "service",
		changes: true,
		label: (n, v) => v ? `Scale ${n} to ${v}` : `Scale ${n}…`,
		value: (r) => r.length === 0 ? "" : r.length === 1 && /^\d{1,6}$/.test(r[0] ?? "") ? r[0] : void 0
	},
	{
		verb: "logs",
		words: ["logs", "log"],
		kind: "service",
		changes: false,
		label: (n) => `Logs of ${n}`
	},
	{
		verb: "why",
		words: ["why", "explain"],
		kind: "service",
		changes: false,
		label: (n) => `Why ${n} is in its present state`
	},
	{
		verb: "shell",
		words: [
			"shell",
			"exec",
			"sh"
		],
		kind: "service",
		changes: true,
		label: (n) => `Shell in ${n}`
	},
	{
		verb: "update",
		words: ["update", "image"],
		kind: "service",
		changes: true,
		label: (n, v) => v ? `Update ${n} to ${v}…` : `Update the image of ${n}…`,
		value: (r) => r.length <= 1 ? r[0] ?? "" : void 0
	},
	{
		verb: "restart",
		words: ["restart"],
		kind: "service",
		changes: true,
		label: (n) => `Restart ${n}…`
	},
	{
		verb: "rollback",
		words: ["rollback", "revert"],
		kind: "service",
		changes: true,
		label: (n) => `Roll back ${n}…`
	},
	{
		verb: "remove",
		words: [
			"remove",
			"rm",
			"delete"
		],
		kind: "service",
		changes: true,
		label: (n) => `Remove ${n}…`
	},
	{
		verb: "drain",
		words: ["drain"],
		kind: "node",
		changes: true,
		label: (n) => `Drain ${n}…`
	},
	{
		verb: "pause",
		words: ["pause"],
		kind: "node",
		changes: true,
		label: (n) => `Pause ${n}…`
	},
	{
		verb: "activate",
		words: [
			"activate",
			"active",
			"resume"
		],
		kind: "node",
		changes: true,
		label: (n) => `Activate ${n}…`
	}
];
var MAX = 12;
var SHORT = [
	"logs",
	"scale",
	"why",
	"shell",
	"drain"
];
function score(name, text) {
	if (!text) return 1;
	const lower = name.toLowerCase();
	const own = lower.slice(lower.indexOf("_") + 1);
	if (lower === text || own === text) return 6;
	if (own.startsWith(text)) return 5;
	if (lower.startsWith(text)) return 4;
	if (lower.includes(text)) return 3;
	let at = -1;
	for (const letter of text) {
		at = lower.indexOf(letter, at + 1);
		if (at < 0) return 0;
	}
	return 1;
}
function best(targets, text) {
	return targets.map((t) => ({
		t,
		s: score(t.name, text)
	})).filter(({ s }) => s > 0).sort((a, b) => b.s - a.s || compare(a.t.name, b.t.name)).slice(0, MAX).map(({ t }) => t);
}
function offers(command, targets, words, may) {
	if (command.changes && !may) return [];
	const [name = "", ...rest] = words;
	const value = (command.value ?? none)(rest);
	if (value === void 0) return [];
	return best(targets.filter((t) => t.kind === command.kind), name.toLowerCase()).filter((t) => command.verb !== "scale" || t.replicas !== void 0).map((target) => {
		const arrow = command.verb === "scale" && value ? `Scale ${target.name} ${target.replicas} → ${value}` : command.label(target.name, value);
		return {
			verb: command.verb,
			target,
			label: arrow,
			...value ? { value } : {}
		};
	});
}
function find(text, targets, may) {
	const words = text.trim().replace(/^(?:docker|skep)\s+/i, "").replace(/^(?:service|node)\s+/i, "").replace(/^roll back\b/i, "rollback").split(/[\s=]+/).filter(Boolean);
	const [first = ""] = words;
	const word = first.toLowerCase();
	const typed = COMMANDS.filter((c) => c.words.includes(word)).flatMap((c) => offers(c, targets, words.slice(1), may));
	const last = words.at(-1)?.toLowerCase() ?? "";
	const turned = words.length === 2 ? COMMANDS.filter((c) => c.words.includes(last)).flatMap((c) => offers(c, targets, [first], may)) : [];
	const found = best(targets, words.join(" ").toLowerCase()).map((target) => ({
		verb: "open",
		target,
		label: target.name
	}));
	const top = word ? found[0]?.target : void 0;
	const more = top ? COMMANDS.filter((c) => SHORT.includes(c.verb) && c.kind === top.kind).flatMap((c) => offers(c, [top], [top.name], may)) : [];
	const objects = [
		...found.slice(0, 1),
		...more,
		...found.slice(1)
	];
	return [
		...typed,
		...turned,
		...objects
	].slice(0, MAX);
}
// src/actions/palette.tsx
var MAC = /Mac|iPhone|iPad/.test(navigator.platform);
function Palette() {
	useKeys("Everywhere", [{
		key: "mod+k",
		label: "find or do anything",
		run: openPalette
	}, {
		key: "?",
		label: "show all keys",
		run: showKeys
	}]);
	return a("button", {
		type: "button",
		class: "d-find",
		"aria-label": "Find or do anything",
		onClick: openPalette,
		children: [
			a("svg", {
				viewBox: "0 0 16 16",
				width: "16",
				height: "16",
				"aria-hidden": "true",
				children: a("path", {
					class: "line",
					d: "M11 11l3 3M7 2.5a4.5 4.5 0 1 1 0 9a4.5 4.5 0 0 1 0-9z"
				})
			}),
			a("span", { children: "Find or do anything" }),
			a("kbd", { children: [MAC ? "⌘" : "Ctrl", " K"] })
		]
	});
}
function openPalette() {
	openDialog("Find or do anything", (close) => a(Search, { close }));
}
var ACCESS = "access";
function targets() {
	const services = [...store.Services.values()];
	const stacks = [...new Set(services.map((s) => s.Stack).filter((s) => !!s))];
	return [
		...services.map((s) => {
			const { running, target } = store.summary(s.ID);
			return {
				kind: "service",
				id: s.ID,
				name: s.Name,
				note: `${running}/${target}`,
				replicas: canScale(s) ? s.Replicas ?? 0 : void 0
			};
		}),
		...[...store.Nodes.values()].map((n) => ({
			kind: "node",
			id: n.ID,
			name: n.Name,
			note: n.State ?? ""
		})),
		...stacks.map((name) => ({
			kind: "stack",
			id: name,
			name
		})),
		...[...store.Networks.values()].map((n) => ({
			kind: "network",
			id: n.ID,
			name: n.Name
		})),
		...SCREENS.map((s) => ({
			kind: "screen",
			id: s.path,
			name: s.title
		})),
		...isAdmin() ? [{
			kind: "screen",
			id: ACCESS,
			name: "Access for a team"
		}] : []
	];
}
function Search({ close }) {
	const version = useStore("Services", "Nodes", "Networks");
	const [text, setText] = s("");
	const [at, setAt] = s(0);
	const list = _(null);
	const all = A(targets, [version]);
	const found = A(() => find(text, all, mayChange()), [text, all]);
	const choose = (offer) => {
		if (!offer) return;
		close();
		run(offer);
	};
	const move = (step) => {
		const next = (at + step + found.length) % (found.length || 1);
		setAt(next);
		list.current?.children[next]?.scrollIntoView({ block: "nearest" });
	};
	const keys = (event) => {
		if (event.key === "ArrowDown") move(1);
		else if (event.key === "ArrowUp") move(-1);
		else if (event.key === "Enter") choose(found[at]);
		else return;
		event.preventDefault();
	};
	return a("div", {
		class: "d-palette",
		children: [
			a("input", {
				ref: first,
				role: "combobox",
				"aria-expanded": "true",
				"aria-controls": "d-offers",
				"aria-activedescendant": found.length > 0 ? `d-offer-${at}` : void 0,
				"aria-label": "Name or command",
				placeholder: "A name, or a command such as “scale web 9”",
				value: text,
				autocomplete: "off",
				spellcheck: false,
				onInput: (e) => {
					setText(e.currentTarget.value);
					setAt(0);
				},
				onKeyDown: keys
			}),
			a("ul", {
				id: "d-offers",
				role: "listbox",
				"aria-label": "Results",
				ref: list,
				children: found.map((o, i) => a("li", {
					id: `d-offer-${i}`,
					role: "option",
					"aria-selected": i === at,
					onMouseMove: () => i !== at && setAt(i),
					onClick: () => choose(o),
					children: [a("span", { children: o.label }), a("span", {
						class: "faint",
						children: o.verb === "open" ? `${o.target.kind} ${o.target.note ?? ""}` : ""
					})]
				}, `${o.verb} ${o.target.kind} ${o.target.id}`))
			}),
			found.length === 0 && a("p", {
				class: "soft",
				children: "Nothing has this name."
			})
		]
	});
}
var SCREEN_OF = {
	service: "services",
	node: "nodes",
	stack: "stacks"
};
function run({ verb, target, value }) {
	if (verb === "open") {
		if (target.id === ACCESS) openAccess();
		else if (target.kind === "screen") go(href(target.id));
		else if (target.kind === "network") go(`${href("networks")}?q=${encodeURIComponent(target.name)}`);
		else go(href(SCREEN_OF[target.kind], target.name));
		return;
	}
	const node = store.Nodes.get(target.id);
	if (node) return setAvailability(node, verb === "drain" ? "drain" : verb === "pause" ? "pause" : "active");
	const service = store.Services.get(target.id);
	if (!service) return toast(`${target.name} has been removed.`, { bad: true });
	if (verb === "logs" || verb === "why") go(`${href("services", service.Name)}?tab=${verb}`);
	else if (verb === "scale") scaleService(service, value ? Number(value) : void 0);
	else if (verb === "update") updateImage(service, value);
	else if (verb === "restart") restartService(service);
	else if (verb === "rollback") rollBack(service);
	else if (verb === "remove") removeService(service);
	else if (verb === "shell") shell(service);
}
var NAMES = {
	"mod+k": MAC ? "⌘ K" : "Ctrl K",
	ArrowDown: "↓",
	ArrowUp: "↑",
	Enter: "↵",
	Escape: "Esc",
	" ": "Space",
	Delete: "Del"
};
function showKeys() {
	const groups = new Map();
	for (const group of activeKeys()) {
		const keys = groups.get(group.title) ?? new Map();
		for (const key of group.keys()) if (key.label) keys.set(key.key, key.label);
		groups.set(group.title, keys);
	}
	openDialog("Keys", () => a($, { children: [a("h2", { children: "Keys" }), a("div", {
		class: "d-keys",
		children: [...groups].reverse().map(([title, keys]) => a("section", { children: [a("h3", { children: title }), a("dl", { children: [...keys].map(([key, label]) => a("div", { children: [a("dt", { children: a("kbd", { children: NAMES[key] ?? key }) }), a("dd", { children: label })] }, key)) })] }, title))
	})] }));
}
// src/core/connect.ts
var PAUSES = [
	250,
	1e3,
	2e3,
	4e3,
	8e3,
	15e3
];
var SILENCE = 35e3;
var MIN_REFRESH = 1e3;
var LOST = "The connection to Skep was lost.";
var attempt = 0;
var timer = 0;
var next = true;
var refreshed = -1e3;
var running = false;
addEventListener("online", retryNow);
document.addEventListener("visibilitychange", () => document.hidden || retryNow());
observeSession(() => {
	if (running || !currentSession()) return;
	running = true;
	open(true);
});
function retryNow() {
	if (!timer || store.connection.state !== "lost") return;
	clearTimeout(timer);
	open(next);
}
async function open(fresh) {
	timer = 0;
	if (!currentSession()) {
		running = false;
		return;
	}
	try {
		if (fresh) {
			refreshed = performance.now();
			store.load(await get("/skep/v1/watch/all"));
		}
	} catch (error) {
		if (error instanceof ApiError && error.status === 401) running = false;
		else later(error instanceof Error ? error.message : String(error), true);
		return;
	}
	follow();
}
function follow() {
	let opened = false;
	let ended = false;
	let silence = 0;
	const end = async (restart) => {
		if (ended) return;
		ended = true;
		clearTimeout(silence);
		ws.close();
		if (restart) {
			timer = window.setTimeout(() => void open(true), Math.max(0, refreshed + MIN_REFRESH - performance.now()));
			return;
		}
		store.connect({
			state: "lost",
			retry: now(),
			error: LOST
		});
		later(LOST, !opened && await begin() === "");
	};
	const ws = lineSocket(`/skep/v1/watch?since=${store.index}`, (line) => {
		if (ended) return;
		const change = line;
		clearTimeout(silence);
		silence = window.setTimeout(() => void end(false), SILENCE);
		attempt = 0;
		if (change.Restart || !store.manages && Object.keys(change).length === 0) end(true);
		else store.apply(change);
	});
	ws.addEventListener("open", () => {
		opened = true;
		silence = window.setTimeout(() => void end(false), SILENCE);
		store.connect({ state: "live" });
	});
	ws.addEventListener("close", () => void end(false));
}
function later(error, fresh) {
	const pause = PAUSES[Math.min(attempt, PAUSES.length - 1)] ?? 0;
	attempt += 1;
	next = fresh;
	store.connect({
		state: "lost",
		retry: now() + pause / 1e3,
		error
	});
	timer = window.setTimeout(() => void open(fresh), pause);
}
// src/parts/title.tsx
function Title({ kind, state, name, note, children }) {
	return a("div", {
		class: "title",
		children: [
			a(Mark, {
				kind,
				...state ? { label: state } : {}
			}),
			a("h1", { children: name }),
			note && a("span", {
				class: "soft note",
				children: note
			}),
			a("span", { class: "space" }),
			children
		]
	});
}
function Facts({ facts }) {
	return a("dl", {
		class: "facts",
		children: facts.filter(([, value]) => value || value === 0).map(([name, value]) => a("div", { children: [a("dt", { children: name }), a("dd", { children: value })] }, name))
	});
}
// src/page.tsx
function Page() {
	const [error, setError] = s();
	const [, draw] = s(0);
	y(() => {
		const open = () => void begin().then((error) => {
			setError(error);
			if (error && currentSession()) toast(`The link does not work: ${error}. You are still signed in.`, { bad: true });
		});
		const ends = [observeSession(() => draw((n) => n + 1)), observeLinks(open)];
		open();
		return () => ends.forEach((end) => end());
	}, []);
	if (currentSession()) return a(Frame, {});
	return error === void 0 ? a("main", {
		class: "empty",
		"aria-busy": "true"
	}) : a(NoSession, { error });
}
function NoSession({ error }) {
	const gone = error === UNREACHABLE;
	return a("main", {
		class: "empty",
		children: [
			a("img", {
				src: "/ui/icon.svg",
				width: "40",
				height: "40",
				alt: ""
			}),
			a("h1", { children: gone ? "Skep does not answer" : "This page needs a new link" }),
			a("p", { children: gone ? "The command that served this page has ended. Start it again:" : "Each link works once, in one browser. Get a new one with:" }),
			a(Copy, { text: "skep ui" }),
			!gone && error && error !== "no session" && a("p", {
				class: "faint",
				children: error
			})
		]
	});
}
function Frame() {
	const [first = "", ...rest] = useUrl();
	useStore("Connection", "Managers");
	const loading = !store.swarm;
	y(() => {
		if (!loading) loadDetails();
	}, [loading]);
	const screens = SCREENS.filter((s) => loading || store.manages || s.alone);
	const found = SCREENS.find((s) => s.path === first);
	const screen = loading || store.manages || found?.alone ? found : SCREENS.find((s) => s.path === "this-host");
	useKeys("Everywhere", screens.filter((s) => s.key).map((s) => ({
		key: `g ${s.key}`,
		label: s.title,
		run: () => go(href(s.path))
	})));
	return a($, { children: [
		a("a", {
			class: "skip",
			href: "#main",
			children: "Skip to content"
		}),
		a("header", { children: [
			a("a", {
				class: "brand",
				href: href(""),
				children: [a("img", {
					src: "/ui/icon.svg",
					width: "20",
					height: "20",
					alt: "Skep"
				}), a("b", { children: store.swarm?.Name || "Skep" })]
			}),
			a(Navigation, {
				screens,
				screen,
				item: rest[0]
			}),
			a("span", { class: "space" }),
			a(Palette, {}),
			a(Status, {})
		] }),
		a(Notices, {}),
		a("main", {
			id: "main",
			tabIndex: -1,
			children: loading ? a(Loading, {}) : a(Content, {
				screen,
				rest
			})
		}),
		a(Dialogs, {}),
		a(Toasts, {})
	] });
}
function Navigation({ screens, screen, item }) {
	const troubles = useThrottled(() => problems(store, now()).length, useStore("Services", "Nodes", "Tasks"), [store.swarm]);
	y(() => {
		document.title = (troubles ? `▲${troubles} ` : "") + [
			item ?? screen?.title,
			store.swarm?.Name,
			"Skep"
		].filter(Boolean).join(" · ");
	});
	const all = screens.filter((s) => s.nav);
	const link = (s) => a("a", {
		href: href(s.path),
		class: s.phone || all.length <= 3 ? void 0 : "rare",
		"aria-current": s.path === (screen?.below ?? screen?.path) ? "page" : void 0,
		onClick: closeDialog,
		children: [
			s.title,
			s.count && a("span", {
				class: "number",
				children: s.count().toLocaleString("en")
			}),
			s.path === "" && troubles > 0 && a("span", {
				class: "number failed",
				children: [
					a("span", {
						"aria-hidden": "true",
						children: "▲"
					}),
					troubles,
					a("span", {
						class: "spoken",
						children: " problems"
					})
				]
			})
		]
	}, s.path);
	const menu = () => openDialog("Screens", () => a("nav", {
		class: "menu",
		"aria-label": "All screens",
		children: all.map(link)
	}));
	return a("nav", {
		class: "main-nav",
		"aria-label": "Screens",
		children: [all.map(link), all.length > 3 && a("button", {
			type: "button",
			class: "more",
			onClick: menu,
			children: "More"
		})]
	});
}
function Loading() {
	const c = store.connection;
	if (c.state !== "lost") return a("div", {
		class: "empty",
		"aria-busy": "true",
		children: a("p", {
			class: "faint late",
			children: "Loading…"
		})
	});
	return a("div", {
		class: "empty",
		children: [
			a("h1", { children: "Skep does not answer" }),
			a("p", { children: c.error }),
			a("button", {
				type: "button",
				class: "main",
				onClick: retryNow,
				children: "Try again"
			})
		]
	});
}
function Content({ screen, rest }) {
	if (!store.manages && screen?.path !== "events") return a(Alone, {});
	if (!screen) return a("div", {
		class: "empty",
		children: [a("h1", { children: "There is no such page" }), a("p", { children: a("a", {
			href: href(""),
			children: "Back to the applications"
		}) })]
	});
	const { list: All, item: One } = screen;
	return rest.length > 0 && One ? a(One, { path: rest }) : a($, { children: [a("h1", {
		class: "spoken",
		children: screen.title
	}), a(All, {})] });
}
function Alone() {
	const swarm = store.swarm;
	return a($, { children: [a("section", {
		class: "notice alone",
		children: swarm?.State === "active" ? a("p", { children: [
			a("b", { children: "This host is a worker." }),
			" Managers know the whole swarm. Open the page on one of them: ",
			(swarm.Managers ?? []).join(", ") || "see skep node ls"
		] }) : swarm?.State === "locked" ? a($, { children: [a("p", { children: [a("b", { children: "The swarm on this host is locked." }), " Unlock it with its key:"] }), a(Copy, { text: "skep swarm unlock" })] }) : swarm?.State === "pending" ? a("p", { children: [
			a("b", { children: "This host is joining a swarm." }),
			" ",
			swarm.Error
		] }) : swarm?.State === "error" ? a("p", { children: [
			a("b", { children: "The swarm on this host does not work." }),
			" ",
			swarm.Error
		] }) : a($, { children: [a("p", { children: [a("b", { children: "This host is not part of a swarm." }), " Start one to run services on several hosts:"] }), a(Copy, { text: "skep swarm init" })] })
	}), a(ThisHost, {})] });
}
var clock = (ms) => new Date(ms).toLocaleTimeString();
function Notices() {
	useStore("Managers", "Connection");
	const [lost, setLost] = s(0);
	const m = store.managers;
	const quorum = m?.Quorum !== false;
	y(() => setLost(quorum ? 0 : Date.now()), [quorum]);
	if (quorum || !m) return null;
	return a("p", {
		class: "notice bad",
		role: "alert",
		children: [
			a("b", { children: [
				m.Total - m.Reachable,
				" of ",
				m.Total,
				" managers cannot be reached from ",
				store.Nodes.get(store.swarm?.NodeID ?? "")?.Name ?? "this host",
				"."
			] }),
			" Nothing can be changed here until a majority answers. If only this host is cut off, open the page on another manager. ",
			a("code", { children: "skep swarm status" }),
			" has the details.",
			lost > 0 && ` Data as of ${clock(lost)}.`
		]
	});
}
function Status() {
	useStore("Connection", "Managers", "Nodes");
	const c = store.connection;
	const m = store.managers;
	const leader = store.Nodes.get(m?.Leader ?? "")?.Name;
	if (c.state === "lost") return a(Lost, {
		retry: c.retry,
		error: c.error
	});
	return a("button", {
		type: "button",
		class: "status",
		onClick: showSession,
		children: [
			currentSession()?.Role === "viewer" && a("span", {
				class: "badge",
				children: "read only"
			}),
			m && store.manages && a("span", {
				class: "managers",
				children: [leader && a("span", {
					class: "leader",
					children: [
						"leader ",
						leader,
						" · "
					]
				}), a("span", {
					class: m.Reachable < m.Total ? "failed" : void 0,
					children: [
						m.Reachable,
						"/",
						m.Total,
						" managers"
					]
				})]
			}),
			a("span", {
				class: "dot",
				"data-state": c.state
			}),
			a("span", { children: c.state })
		]
	});
}
function showSession() {
	openDialog("Connection", (close) => {
		const session = currentSession();
		const m = store.managers;
		const swarm = store.manages;
		return a($, { children: [
			a("h2", { children: "Connection" }),
			a(Facts, { facts: [
				["Swarm", swarm && store.swarm?.Name],
				["Managers", swarm && m && `${m.Reachable} of ${m.Total} reachable`],
				["Leader", swarm && store.Nodes.get(m?.Leader ?? "")?.Name],
				["Access", session?.Role === "viewer" ? "read only" : "everything"],
				["Ends", session?.Until ? moment(seconds(session.Until)) : "with the command that serves this page"]
			] }),
			a("div", {
				class: "buttons",
				children: [
					swarm && isAdmin() && a("button", {
						type: "button",
						onClick: openAccess,
						children: "Access for a team…"
					}),
					a("span", { class: "space" }),
					a("button", {
						type: "button",
						onClick: () => {
							close();
							end();
						},
						children: "End this session"
					}),
					a("button", {
						type: "button",
						ref: first,
						onClick: close,
						children: "Close"
					})
				]
			})
		] });
	});
}
function Lost({ retry, error }) {
	const wait = Math.max(0, Math.ceil(retry - useNow()));
	return a("button", {
		type: "button",
		class: "status",
		title: error,
		onClick: retryNow,
		children: [
			a("span", {
				class: "dot",
				"data-state": "lost"
			}),
			" ",
			wait > 0 ? `not connected, next attempt in ${wait} s` : "connecting"
		]
	});
}
// src/main.tsx
if (path() === "/" && [
	"group",
	"colour",
	"q"
].some(param)) history.replaceState(null, "", href("map") + location.search + location.hash);
listen();
followLinks();
var root = document.getElementById("app");
if (root) J(a(Page, {}), root);
export { checkState as $, get as $t, happening as A, s as An, nextFrame as At, useHosts as B, Ago as Bt, removeNode as C, param as Cn, Problems as Ct, shell as D, F as Dn, problems as Dt, openTerminal as E, A as En, onlyNode as Et, parseFilter as F, first as Ft, ListedTraits as G, duration as Gt, entryProblems as H, a as Ht, useProtection as I, openDialog as It, nodeName as J, seconds as Jt, PreviewNote as K, moment as Kt, useVolumes as L, toast as Lt, useFailures as M, $ as Mn, useThrottled as Mt, compare as N, Confirm as Nt, __vitePreload as O, _ as On, reachProblem as Ot, matches as P, confirmAction as Pt, backupState as Q, call as Qt, hostHref as R, Copy as Rt, applyAvailability as S, href as Sn, usePolled as St, updateNode as T, useKeys as Tn, FirstService as Tt, hostOf as U, bytes as Ut, byAddress as V, useNow as Vt, isError as W, count as Wt, useServices as X, withoutId as Xt, useService as Y, short as Yt, PREVIEW as Z, ApiError as Zt, skep as _, again as _n, image as _t, restartService as a, SEVERITY as an, volumeTitle as at, networkName as b, withNames as bn, withLabel as bt, updateImage as c, ended as cn, PAUSE as ct, Effects as d, sinceOf as dn, label as dt, lineSocket as en, hasEnded as et, Preview as f, slotOf as fn, labelUsers as ft, quote as g, now as gn, at as gt, docker as h, wanted as hn, scaleTargets as ht, removeService as i, store as in, step as it, useApplications as j, y as jn, useStore as jt, concerns as k, d as kn, serviceProblem as kt, change as l, isOfEarlierRun as ln, isPaused as lt, facts as m, trouble as mn, scaleRange as mt, Title as n, isAdmin as nn, shortName as nt, rollBack as o, WORDS as on, HostLink as ot, differences as p, taskName as pn, nextRun as pt, Traits as q, percent as qt, canScale as r, mayChange as rn, standbyState as rt, scaleService as s, bad as sn, MAINTENANCE as st, Facts as t, stream as tn, problemState as tt, inspect as u, kindOf as un, isWatching as ut, Changes as v, plainError as vn, restarted as vt, setAvailability as w, setParams as wn, Mark as wt, TEXTS as x, go as xn, refresh as xt, NAMES$1 as y, shortError as yn, shortImage as yt, isOnlyPlain as z, copyText as zt };
