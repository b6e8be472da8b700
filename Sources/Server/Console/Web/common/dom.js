/**
 * Strings become text, never markup.
 * @typedef {Node | string | null | undefined | false} Child
 * @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Properties
 */

/** @type {WeakMap<Node, string[]>} */
const handlerNames = new WeakMap();

/** @param {(Child | Child[])[]} children */
const nodesOf = (children) =>
  children.flat().flatMap((child) => (!child ? [] : [typeof child === "string" ? new Text(child) : child]));

/**
 * @template {Element} E
 * @param {E} element @param {Properties} properties @param {(Child | Child[])[]} children
 */
function fill(element, properties, children) {
  for (const [name, value] of Object.entries(properties)) {
    if (typeof value === "function") {
      Reflect.set(element, name, value);
      handlerNames.set(element, [...(handlerNames.get(element) ?? []), name]);
    } else if (name === "style" && element instanceof HTMLElement) {
      // The policy forbids the attribute, but not this.
      element.style.cssText = String(value);
    } else if (value !== false && value !== null && value !== undefined) {
      element.setAttribute(name, value === true ? "" : String(value));
    }
  }
  for (const node of nodesOf(children)) element.append(node);
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {Properties} properties @param {(Child | Child[])[]} children
 */
export const h = (tag, properties = {}, ...children) => fill(document.createElement(tag), properties, children);

/** @param {string} tag @param {Properties} properties @param {(Child | Child[])[]} children */
export const svg = (tag, properties, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), properties, children);

/**
 * Makes an element's content equal to new nodes. What is equal stays, and so keeps its focus, selection and scrolling.
 * @param {Element} parent @param {(Child | Child[])[]} children
 */
export function update(parent, ...children) {
  const nodes = nodesOf(children);
  const present = [...parent.childNodes];
  nodes.forEach((node, i) => (present[i] ? adapt(present[i], node) : parent.append(node)));
  for (const surplus of present.slice(nodes.length)) surplus.remove();
}

/** @param {ChildNode} node @param {Node} model */
function adapt(node, model) {
  if (node.nodeName !== model.nodeName) {
    node.replaceWith(model);
  } else if (node instanceof Element && model instanceof Element) {
    for (const name of node.getAttributeNames()) if (!model.hasAttribute(name)) node.removeAttribute(name);
    for (const { name, value } of model.attributes) {
      if (node.getAttribute(name) !== value) fill(node, { [name]: value }, []);
    }
    const names = handlerNames.get(model) ?? [];
    for (const name of [...(handlerNames.get(node) ?? []), ...names]) Reflect.set(node, name, Reflect.get(model, name));
    handlerNames.set(node, names);
    update(node, [...model.childNodes]);
  } else if (node.nodeValue !== model.nodeValue) {
    node.nodeValue = model.nodeValue;
  }
}

/** An element of index.html. @param {string} selector */
export function part(selector) {
  const element = document.querySelector(selector);
  if (!(element instanceof HTMLElement)) throw new Error(`the page has no ${selector}`);
  return element;
}
