export { default } from 'vitepress/theme'
// After the theme, to override its rules.
import './style.css'
