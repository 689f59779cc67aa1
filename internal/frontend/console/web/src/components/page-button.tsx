/** Turns a page. Unlike a disabled button it keeps the keyboard's focus when there is no such page. */
export function PageButton({ label, disabled, onClick }: { label: string; disabled?: boolean; onClick: () => void }) {
  return (
    <button type="button" class="small" aria-disabled={disabled} onClick={disabled ? undefined : onClick}>
      {label}
    </button>
  );
}
