interface Props {
  label: string;
  /** A tab's id is its title in lower case. */
  titles: string[];
  current: string;
  link: (id: string) => string;
}

export function Tabs({ label, titles, current, link }: Props) {
  return (
    <nav class="tabs" aria-label={label}>
      {titles.map((title) => (
        <a key={title} href={link(title.toLowerCase())} aria-current={title.toLowerCase() === current ? "page" : undefined}>
          {title}
        </a>
      ))}
    </nav>
  );
}
