// Disables a panel and shows reconnection instructions while the kernel's heartbeat is missing.
// Every panel has this widget, so it also adjusts the panel's keyboard and mouse input.
const TIMEOUT_MS = 3000;
const CHECK_INTERVAL_MS = 500;

// ipywidgets does not label slider handles, so a screen reader would announce only their values.
function nameSliders(panel) {
  for (const slider of panel.querySelectorAll(".widget-slider")) {
    const label = slider.querySelector(".widget-label");
    for (const handle of slider.querySelectorAll(".noUi-handle")) {
      if (label && !handle.hasAttribute("aria-label")) handle.setAttribute("aria-label", label.textContent);
    }
  }
}

// Make scrollable regions reachable by keyboard.
function nameRegions(panel, regions) {
  for (const [kind, name] of Object.entries(regions ?? {})) {
    for (const part of panel.querySelectorAll("." + kind)) {
      if (part.tabIndex === 0) continue;
      part.tabIndex = 0;
      part.dataset.lmSuppressShortcuts = "true"; // stop JupyterLab from capturing the arrow keys
      part.setAttribute("role", "region");
      part.setAttribute("aria-label", name);
    }
  }
}

// The parts of a panel that suppress JupyterLab's shortcuts still let through those with Ctrl, such as Ctrl+S.
function passCommandKeys(event) {
  const part = event.target.closest("[data-lm-suppress-shortcuts]");
  if (!(event.ctrlKey || event.metaKey) || !event.currentTarget.contains(part)) return;
  delete part.dataset.lmSuppressShortcuts;
  setTimeout(() => (part.dataset.lmSuppressShortcuts = "true"));
}

// A click can move other controls under the pointer. The second click of a double click never presses those.
function guardDoubleClicks(panel) {
  let first = null;
  const onClick = (event) => {
    const button = event.target.closest("button");
    if (event.detail <= 1) first = button;
    else if (button && button !== first) event.stopPropagation();
  };
  panel.addEventListener("click", onClick, { capture: true });
}

function render({ model, el }) {
  const notice = document.createElement("div");
  notice.className = "meshlab-notice";
  notice.setAttribute("role", "alert");
  el.append(notice);
  let lastMessageAt = Date.now();
  let disconnected = false;
  let observing = false;

  const findPanel = () => el.closest("." + model.get("panel"));
  const getOtherWidgets = (node) => [...node.children].filter((child) => !child.contains(el));
  const onHeartbeat = () => { lastMessageAt = Date.now(); checkConnection(); };

  // Any message from the panel's kernel counts as a heartbeat, even if it is addressed to another widget.
  const kernel = model.widget_manager?.kernel;
  const onKernelMessage = (_, { msg, direction }) => {
    if (direction === "recv" && msg.header.session && msg.header.session === model.get("kernel")) {
      lastMessageAt = Date.now();
    }
  };
  kernel?.anyMessage?.connect(onKernelMessage);

  function showConnectionState(node) {
    node.classList.toggle("meshlab-disconnected", disconnected);
    for (const child of getOtherWidgets(node)) {
      child.inert = disconnected;
      for (const control of child.querySelectorAll("button, input, select, textarea")) {
        if (disconnected && !control.disabled) {
          control.disabled = true;
          control.dataset.meshlabAway = "yes";
        } else if (!disconnected && control.dataset.meshlabAway) {
          control.disabled = false;
          delete control.dataset.meshlabAway;
        }
      }
    }
    notice.textContent = disconnected
      ? "✖ The kernel is not responding, so these controls are disabled. " + model.get("advice")
      : "";
  }

  function addAccessibleNames() {
    const node = findPanel();
    if (!node) return;
    nameSliders(node);
    nameRegions(node, model.get("regions"));
  }

  function checkConnection() {
    const node = findPanel();
    if (!node) return;
    if (!observing) {
      observing = true;
      observer.observe(node, { childList: true, subtree: true });
      node.addEventListener("keydown", passCommandKeys);
      guardDoubleClicks(node);
    }
    addAccessibleNames();
    const timedOut = Date.now() - lastMessageAt > TIMEOUT_MS;
    if (timedOut !== disconnected) {
      disconnected = timedOut;
      showConnectionState(node);
    }
  }

  const observer = new MutationObserver(addAccessibleNames);

  model.on("msg:custom", onHeartbeat);
  const timer = setInterval(checkConnection, CHECK_INTERVAL_MS);
  requestAnimationFrame(checkConnection);
  return () => {
    clearInterval(timer);
    observer.disconnect();
    kernel?.anyMessage?.disconnect(onKernelMessage);
    model.off("msg:custom", onHeartbeat);
  };
}

export default { render };
