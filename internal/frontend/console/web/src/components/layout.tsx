import type { ComponentChildren } from "preact";
import { useEffect, useId } from "preact/hooks";
import { Command } from "./command";

interface Props {
  title: string;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

export function PageHeader({ title, actions, children }: Props) {
  useEffect(() => {
    document.title = `${title} · wpd`;
  }, [title]);
  return (
    <div class="page-header">
      <div>
        <h1>{title}</h1>
        {children && <p class="subtitle">{children}</p>}
      </div>
      <div class="actions">{actions}</div>
    </div>
  );
}

export function Card({ title, actions, command, children }: Props & { command?: string }) {
  const id = useId();
  return (
    <section class="card" aria-labelledby={id}>
      <div class="card-header">
        <h2 id={id}>{title}</h2>
        <div class="actions">{actions}</div>
      </div>
      {children}
      {command && <Command text={command} />}
    </section>
  );
}

/** Names and values. A fact without a value is left out. */
export function Facts({ items }: { items: Record<string, ComponentChildren> }) {
  const given = Object.entries(items).filter(([, value]) => value);
  return (
    <dl class="facts">
      {given.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** One large figure, in a <dl class="tiles">. */
export function Tile({ name, note, children }: { name: string; note?: string; children: ComponentChildren }) {
  return (
    <div class="card">
      <dt>{name}</dt>
      <dd class="figure">{children}</dd>
      <dd class="muted">{note}</dd>
    </div>
  );
}

export type Tone = "good" | "warn" | "bad" | "accent" | "plain";

export function Badge({ tone = "plain", children }: { tone?: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}
